package run

import (
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestPublicAddressIsWarnedOf checks that the log warns of a listener that other machines can reach.
func TestPublicAddressIsWarnedOf(t *testing.T) {
	for addr, want := range map[config.Address]int{":5000": 1, "0.0.0.0:5000": 1, "[::]:5000": 1, "10.0.0.1:5000": 1, "127.0.0.1:5000": 0, "[::1]:5000": 0, "localhost:5000": 0} {
		core, logs := observer.New(zap.WarnLevel)
		logStartup(config.Loaded{Config: config.Config{Listen: addr}}, zap.New(core))
		if logs.Len() != want {
			t.Errorf("%s: %d warnings, want %d", addr, logs.Len(), want)
		}
	}
}

// Who opens the server to a network is told of tidepool's logins only if it has some.
func TestWarnsOfLogins(t *testing.T) {
	for upstream, want := range map[string]string{
		"{access: caller}": "everyone who can reach this address may pull: use access.rules to restrict that",
		"{credentials: [{username: ann, password_file: serve.go}]}": "everyone who can reach this address may pull with tidepool's upstream credentials: use access.rules to restrict that",
	} {
		cfg, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader("{listen: ':5000', well_known: false, upstreams: {docker.io: " + upstream + "}}")})
		if err != nil {
			t.Fatal(err)
		}
		core, seen := observer.New(zap.WarnLevel)
		warnOpen(cfg.Config, zap.New(core))
		if all := seen.All(); len(all) != 1 || all[0].Message != want {
			t.Errorf("%s: %v, want %q", upstream, all, want)
		}
	}
}
