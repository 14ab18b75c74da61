package config_test

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestNetworksRefused(t *testing.T) {
	for typed, want := range map[string]string{
		"a: 10.1.2.3/16":                    "write 10.1.0.0/16 for the network, or 10.1.2.3 for the address",
		"a: 10.1.*":                         "is not a network",
		"a: 10.1.0.0/255.255.0.0":           "is not a network",
		"a: 10.1.0.1-10.1.0.9":              "is not a network",
		"a: '::ffff:10.0.0.0/104'":          "is not a network",
		"10.1.0.0/16: berlin":               "is not a network",
		"a: ":                               "write a name and its networks",
		"'': 10.0.0.0/8":                    "write a name and its networks",
		"a: 10.0.0.0/8, b: [10.0.0.0/8]":    "networks.b[0]: 10.0.0.0/8 is also listed under a",
		"a: [10.0.0.1], b: ['10.0.0.1/32']": "also listed under a",
	} {
		_, err := load(t, "networks: {"+typed+"}", config.Inputs{})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v; want only %q", typed, err, want)
		}
	}
}
