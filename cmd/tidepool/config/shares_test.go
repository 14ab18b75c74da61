package config_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestShares(t *testing.T) {
	const file = "well_known: false\nupstreams: {docker.io: {shares: [%]}}"
	const valid = `{who: ["network:10.1.0.0/16", "network:10.2.0.1"], share: 60%}, {who: "network:10.4.0.3", share: 0%}`
	l, err := load(t, strings.Replace(file, "%", valid, 1), config.Inputs{})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]int{"network:10.1.0.0/16, network:10.2.0.1": 60, "network:10.4.0.3": 0}
	if got := l.RegistryConfigs()[0].Shares; !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	for entries, want := range map[string]string{
		`{who: "network:10.0.0.1"}`:           "write the clients and their share",
		`{share: 5%}`:                         "write the clients and their share",
		`{who: anyone, share: 5%}`:            "leave this entry out",
		`{who: "token:ci", share: 5%}`:        "matches nobody",
		`{who: "network:10.0.0.1", share: 5}`: "is not a share",
		`{who: "network:10.0.0.1", share: 60%}, {who: "network:10.0.0.2", share: 50%}`: "add up to 110%",
		`{who: "network:10.0.0.1", share: 10%}, {who: "network:10.0.0.1", share: 20%}`: "already has a share",
	} {
		if _, err := load(t, strings.Replace(file, "%", entries, 1), config.Inputs{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", entries, err, want)
		}
	}
}
