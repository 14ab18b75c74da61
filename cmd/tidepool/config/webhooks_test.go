package config_test

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestWebhooks(t *testing.T) {
	for text, says := range map[string]string{
		"{url: 'https://hooks.corp/a', events: limit.low}": "",
		"{events: [limit.low]}":                            "specify where to send events",
		"{url: 'https://hooks.corp', events: [low]}":       `"low" is not one of tag.moved`,
		"{url: 'http://hooks.corp', token_file: /t}":       "would be sent unencrypted",
		"{url: 'http://127.0.0.1:1', token_file: /t}":      "",
	} {
		l, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader("webhooks: [" + text + "]\n")})
		switch {
		case says == "" && (err != nil || len(l.Webhooks) != 1):
			t.Errorf("%s: %v, %v", text, err, l.Webhooks)
		case says != "" && (err == nil || !strings.Contains(err.Error(), says)):
			t.Errorf("%s: %v, want %q", text, err, says)
		}
	}
}
