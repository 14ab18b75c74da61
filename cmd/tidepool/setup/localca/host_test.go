package localca

import (
	"slices"
	"strings"
	"testing"
)

func TestHosts(t *testing.T) {
	for text, want := range map[string]string{
		"tidepool.corp": "tidepool.corp", "Tidepool.Corp.": "tidepool.corp", "localhost": "localhost", "*.corp": "*.corp",
		"10.0.0.7": "10.0.0.7", "2001:DB8:0::7": "2001:db8::7", "::ffff:10.0.0.7": "10.0.0.7", "xn--tidepl-fxa.corp": "xn--tidepl-fxa.corp",
	} {
		if got, err := Hosts([]string{text, text}); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("%s: %v, %v, want %s", text, got, err, want)
		}
	}
}

// TestMistypedHosts checks that each error says what to write instead.
func TestMistypedHosts(t *testing.T) {
	for text, want := range map[string]string{
		"":                              "as tidepool.corp",
		":5000":                         "as tidepool.corp",
		"https://tidepool.corp:5000/x":  "write only the host, tidepool.corp",
		"tidepool.corp:5000":            "write only the host, tidepool.corp",
		"*.corp:5000":                   "write only the host, *.corp",
		"[2001:db8::7]":                 "write only the host, 2001:db8::7",
		"[2001:db8::7]:5000":            "write only the host, 2001:db8::7",
		"tide_pool.corp":                "such as tide-pool.corp",
		"http://tide_pool:5000":         "such as tide-pool,",
		"a.corp,b.corp":                 "several arguments",
		"a.corp b.corp":                 "several arguments",
		"0.0.0.0":                       "that clients use",
		"::":                            "that clients use",
		"fe80::1%eth0":                  "write fe80::1",
		"10.0.0.256":                    "write all of it",
		"10.0":                          "write all of it",
		"*":                             "write *.tidepool.corp",
		"*.*.corp":                      "write *.tidepool.corp",
		"a*.corp":                       "write *.tidepool.corp",
		"tidepööl.corp":                 "xn--",
		"a..corp":                       "between the dots",
		"-a.corp":                       "no hyphen at either end",
		strings.Repeat("a", 64):         "1 to 63 letters",
		strings.Repeat("a.", 130) + "a": "at most 253",
	} {
		if got, err := Hosts([]string{"good.corp", text}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %v, want an error with %q", text, got, err, want)
		}
	}
}
