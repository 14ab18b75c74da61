package config

import (
	"fmt"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/webhook"
)

// Webhook is a URL that gets events.
type Webhook struct {
	URL       Endpoint `yaml:"url" doc:"URL to POST events to, as CloudEvents in JSON"`
	TokenFile string   `yaml:"token_file" doc:"file with a bearer token to send; it is reloaded for each event"`
	Events    []Event  `yaml:"events" doc:"events to send (default: all)"`
}

// WebhookTargets returns the webhooks for package webhook.
func (c Config) WebhookTargets() (all []webhook.Target) {
	for _, w := range c.Webhooks {
		t := webhook.Target{URL: w.URL.String(), TokenFile: w.TokenFile}
		for _, e := range w.Events {
			t.Types = append(t.Types, string(e))
		}
		all = append(all, t)
	}
	return all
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
