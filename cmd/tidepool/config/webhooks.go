package config

import (
	"fmt"
)

// Webhook is a URL that gets events.
type Webhook struct {
	URL       Endpoint `yaml:"url" doc:"URL to POST events to, as CloudEvents in JSON"`
	TokenFile string   `yaml:"token_file" doc:"file with a bearer token to send; it is reloaded for each event"`
	Events    []Event  `yaml:"events" doc:"events to send (default: all)"`
}

func (l *loader) checkWebhooks() {
	for i, w := range l.Webhooks {
		key := fmt.Sprintf("webhooks[%d]", i)
		switch {
		case w.URL.Host == "":
			l.wrong(key, "specify where to send events, such as url: https://hooks.corp/tidepool")
		case w.TokenFile != "" && w.URL.exposed():
			l.wrong(key+".token_file", "the token would be sent unencrypted: use https in the url")
		}
	}
}
