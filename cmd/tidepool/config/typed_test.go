package config_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Values as people type them: each is read as it was meant, or refused with a message that names the cause.
func TestTypedValues(t *testing.T) {
	for _, c := range []struct{ yaml, key, want string }{
		{"disk: 1.5gb", "disk", "1500MB"},
		{"disk: 80 %", "disk", "80%"},
		{"{disk: 50G, overcommit: yes}", "disk", "50GB"},
		{"{disk: '1,000,000,000', overcommit: yes}", "disk", "1GB"},
		{"uplink: {limit: 100 Mbit/s}", "uplink.limit", "12500KB/s"},
		{"uplink: {limit: 100Mbps}", "uplink.limit", "12500KB/s"},
		{"uplink: {limit: 20 MB/s}", "uplink.limit", "20MB/s"},
		{"scrub: Off", "scrub", "off"},
		{"cluster: {repair_rate: 20MB/s}", "cluster.repair_rate", "20MB"},
		{"cluster: {repair_rate: 64MiB}", "cluster.repair_rate", "64MiB"},
		{"uplink: {limit: off, windows: [{from: 08:00, to: 24:00, limit: 1MB/s}]}", "uplink.windows[0].to", "24:00"},
		{"offline: yes", "offline", "true"},
		{"offline: True", "offline", "true"},
		{"offline: 1", "offline", "true"},
		{"offline: ON", "offline", "true"},
		{"well_known: FALSE\nupstreams: {docker.io: }", "well_known", "false"},
		{"drain: 1 h", "drain", "1h"},
		{"drain: 30d", "drain", "30d"},
		{"log: {level: INFO}", "log.level", "info"},
		{"log: {level: Warning}", "log.level", "warn"},
		{"log: {format: JSON}", "log.format", "json"},
		{"data: ~/tidepool", "data", "/home/alice/tidepool"},
		{"data: ${HOME}/tidepool", "data", "/home/alice/tidepool"},
		{"data: $HOME/tidepool", "data", "/home/alice/tidepool"},
		{"upstreams: {r.corp: {realm: 'a.corp, b.corp'}}", "upstreams.r.corp.realm[1]", "b.corp"},
		{"warm: [{images: a, platforms: [linux/amd64, linux/arm64]}]", "warm[0].platforms[1]", "linux/arm64"},
		{"warm: {images: alpine:3}", "warm[0].images[0]", "alpine:3"},
		{"warm: [{images: 'alpine:3 '}]", "warm[0].images[0]", "alpine:3"},
		{"warm: [{images: \"alpine:3\\t\\r\"}]", "warm[0].images[0]", "alpine:3"},
		{"x-common: &c {fetches: 7}\nupstreams: {r.corp: {<<: *c}, s.corp: {<<: [*c], fetches: 8}}", "upstreams.r.corp.fetches", "7"},
		{"x-common: &c {fetches: 7}\nupstreams: {r.corp: {<<: *c}, s.corp: {<<: [*c], fetches: 8}}", "upstreams.s.corp.fetches", "8"},
		{"warm: [{images: a, platforms: 'linux/amd64,linux/arm64'}]", "warm[0].platforms[1]", "linux/arm64"},
	} {
		l, err := load(t, c.yaml, config.Inputs{Env: []string{"HOME=/home/alice"}})
		if err != nil {
			t.Errorf("%s: %v", c.yaml, err)
		} else if got := value(t, l, c.key).Value; got != c.want {
			t.Errorf("%s: %s is %q, want %q", c.yaml, c.key, got, c.want)
		}
	}
}

func TestTypedValuesRefused(t *testing.T) {
	for _, c := range []struct{ yaml, want string }{
		{"disk: 10", `disk: "10": 10 bytes are too few: name the unit, as in 10MB or 10GB`},
		{"memory: 2048", `memory: "2048": 2048 bytes are too few`},
		{"disk: 2,5 GB", `disk: "2,5 GB" has a comma: write 2.5GB`},
		{"disk: 2,500 GB", `disk: "2,500 GB" has a comma, which could be a thousands separator or a decimal point: write 2500GB or 2.500GB`},
		{"uplink: {limit: 100Mb/s}", `"100Mb/s" may mean bits or bytes: write 100Mbit/s or 100MB/s`},
		{"uplink: {windows: [{from: 08:00, to: 18:00}]}", "uplink.windows[0]: a window needs a limit"},
		{"warm: [{images: a, every: 2s}]", "warm[0].every: "},
		{"data: ~bob/tidepool", "write the path in full"},
		{"data: “/srv/tidepool”", "data: “/srv/tidepool” is enclosed in typographic quotation marks"},
		{"data: $NOWHERE/tidepool", "the variable NOWHERE is not set"},
		{"warm: [{images: a, platforms: ['linux/amd64,linux/arm64']}]", "lists several platforms: write [linux/amd64, linux/arm64]"},
		{"upstreams: {r.corp: https://mirror.corp}", "write {endpoints: [https://mirror.corp]}"},
	} {
		_, err := load(t, c.yaml, config.Inputs{Env: []string{"HOME=/home/alice"}})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.yaml, err, c.want)
		}
	}
}

// A value that cannot be read has one fault, wherever it was said.
func TestTypedFlagRefusedOnce(t *testing.T) {
	for _, in := range []config.Inputs{{Flags: map[string][]string{"disk": {"10"}}}, {Env: []string{"TIDEPOOL_DISK=10"}}} {
		var faults config.Faults
		if _, err := load(t, "", in); !errors.As(err, &faults) || len(faults) != 1 || !strings.Contains(err.Error(), "name the unit") {
			t.Errorf("%v", err)
		}
	}
}

// A tag rule for docker's own images may have their short names.
func TestTagRuleOfOfficialImages(t *testing.T) {
	var p config.Pattern
	if err := p.UnmarshalText([]byte("docker.io/nginx:*")); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"docker.io/library/nginx:1": true, "docker.io/library/httpd:1": false, "quay.io/library/nginx:1": false, "docker.io/org/nginx:1": false,
	} {
		if p.Match(name) != want {
			t.Errorf("%s: %v", name, !want)
		}
	}
}

func TestEndOfDay(t *testing.T) {
	l, err := load(t, "uplink: {limit: 1MB/s, windows: [{from: 20:00, to: 24:00, limit: 5MB/s}]}", config.Inputs{})
	if err != nil {
		t.Fatal(err)
	}
	for hour, want := range map[int]int64{19: 1e6, 20: 5e6, 23: 5e6, 0: 1e6} {
		if got := l.Uplink.At(time.Date(2026, 1, 2, hour, 59, 0, 0, time.UTC)); got != want {
			t.Errorf("%d:59: %d, want %d", hour, got, want)
		}
	}
}

// utf16 is an ASCII text as Notepad saves it as "Unicode".
func utf16(text string, big bool) string {
	var b strings.Builder
	for _, r := range "\ufeff" + text {
		if big {
			b.Write([]byte{byte(r >> 8), byte(r)})
		} else {
			b.Write([]byte{byte(r), byte(r >> 8)})
		}
	}
	return b.String()
}

// The configuration as editors and Windows save it.
func TestSavedFiles(t *testing.T) {
	const text = "# clients\nlisten: :7000\nlog:\n  level: debug\n"
	for name, saved := range map[string]string{
		"byte order mark": "\ufeff" + text,
		"CRLF":            strings.ReplaceAll(text, "\n", "\r\n"),
		"CR":              strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16 LE":       utf16(text, false),
		"UTF-16 BE":       utf16(text, true),
	} {
		l, err := load(t, saved, config.Inputs{})
		if err != nil || l.Listen != ":7000" || l.Log.Level != "debug" {
			t.Errorf("%s: %v %+v", name, err, l.Log)
		}
	}
	for saved, want := range map[string]string{
		"listen: :1\n# caf\xe9\n":                                               "c.yaml:2:1: not UTF-8",
		"log:\n\tlevel: debug\n":                                                "c.yaml:2:1: no YAML: found a tab or another character",
		"log:\n  level: debug\n\tformat: json\n":                                "c.yaml:3:1: no YAML: found a tab character",
		"listen:\u00a0:5000\n":                                                  `c.yaml:1:1: the invisible character "\u00a0"`,
		"# le\u00a0port\n\u00a0listen: :5000\n":                                 `c.yaml:2:1: the invisible character "\u00a0"`,
		"access: {rules: [{who: anyone, deny: [pull], on: a.corp/\u200b**}]}\n": `c.yaml:1:50: the invisible character "\u200b"`,
		"```yaml\nlisten: :5000\n```\n":                                         "c.yaml:1:1: no YAML: found a tab or another character",
	} {
		if _, err := load(t, saved, config.Inputs{}); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v, want %s", saved, err, want)
		}
	}
}

// Variables out of an env file with the line ends of Windows.
func TestEnvFileOfWindows(t *testing.T) {
	l, err := load(t, "", config.Inputs{Env: []string{"TIDEPOOL_OFFLINE=true\r", "TIDEPOOL_DATA=/data\r", "TIDEPOOL_USERNAME_QUAY_IO=me\r", "TIDEPOOL_PASSWORD_QUAY_IO=secret\r"}})
	if err != nil || l.Data != "/data" || !l.Offline || string(l.Upstreams["quay.io"].Credentials[0].Password) != "secret" {
		t.Errorf("%v %q", err, l.Data)
	}
}

func TestUnknownKeys(t *testing.T) {
	for yaml, want := range map[string]string{
		"storage: {filesystem: {rootdirectory: /x}}":       "tidepool config import converts",
		"log-level: debug":                                 "did you mean log.level?",
		"defaultUpstream: ghcr.io":                         "did you mean default_upstream?",
		"docker_config: /x":                                "did you mean upstreams.NAME.docker_config?",
		"tls_cert: /x":                                     "did you mean access.tls_cert or cluster.tls_cert?",
		"acess: {tls_cert: /x}":                            "unknown key acess: did you mean access?",
		"access: caller":                                   "access: expected keys and values, found \"caller\": write upstreams: {NAME: {access: caller}}",
		"listn: :5000":                                     "did you mean listen?",
		"upstreams: {r.corp: {endpoint: a}}":               "did you mean endpoints?",
		"upstreams: {r.corp: {insecure: yes}}":             "did you mean insecure_skip_verify?",
		"tags: [{match: r.corp/a, ttl: 1h}]":               "unknown key tags[0].ttl: there may be match, fresh,",
		"upstreams: {r.corp: {credentials: [{login: b}]}}": "there may be username, password_file,",
	} {
		if _, err := load(t, yaml, config.Inputs{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", yaml, err, want)
		}
	}
	if _, err := load(t, "zzz: 1", config.Inputs{}); err == nil || strings.Contains(err.Error(), "did you mean") {
		t.Errorf("a key that is like no other: %v", err)
	}
	l, err := load(t, "", config.Inputs{Env: []string{"TIDEPOOL_LISTN=:5000", "TIDEPOOL_FETCHES=3", "REGISTRY_PROXY_REMOTEURL=https://registry-1.docker.io", "REGISTRY_PORT=tcp://10.0.0.1:5000"}})
	if err != nil || len(l.Warnings) != 3 || !strings.Contains(l.Warnings[2], "TIDEPOOL_UPSTREAM") || !strings.Contains(l.Warnings[0], "upstreams.NAME.fetches") || !strings.Contains(l.Warnings[1], "TIDEPOOL_LISTEN") {
		t.Errorf("%v %q", err, l.Warnings)
	}
}

// What the files of an upstream do not hold is told of, and what they hold is used.
func TestFilesThatLackSomething(t *testing.T) {
	for text, want := range map[string]string{
		`{"auths":{"other.example":{"auth":"YTpi"}}}`: "has no credentials for registry.example (it has one for other.example)",
		`{}`: "has no credentials for registry.example (it has none)",
		`{"auths":{"registry.example/team":{"auth":"YTpi"}}}`:               "",
		`{"credsStore":"desktop"}`:                                          "",
		`{"registry.example":{"auth":"YTpi"}}`:                              "",
		`{"auths":{"*.example":{"auth":"YTpi"}},"credHelpers":{"x.y":"z"}}`: "",
	} {
		name := filepath.Join(t.TempDir(), "config.json")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := load(t, "upstreams: {registry.example: {docker_config: "+name+"}}", config.Inputs{})
		if err != nil || (want == "") != (len(l.Warnings) == 0) || !strings.Contains(strings.Join(l.Warnings, "\n"), want) {
			t.Errorf("%s: %v %q", text, err, l.Warnings)
		}
	}
}

// A password goes out as it was saved, and what nobody sees of it is told of.
func TestPasswordFilesWithMore(t *testing.T) {
	for text, odd := range map[string]bool{
		"secret\r\n\r\n": false, "two words": false,
		"secret \n": true, "secret\n  \n": true, "\tsecret": true, "secret\nof Monday\n": true, "sec\u200bret": true,
	} {
		name := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := load(t, "upstreams: {r.corp: {credentials: [{username: a, password_file: "+name+"}]}}", config.Inputs{})
		if err != nil || odd != (len(l.Warnings) == 1) || odd && !strings.Contains(l.Warnings[0], name) {
			t.Errorf("%q: %v %q", text, err, l.Warnings)
		}
	}
}

// A certificate that cannot be read, beside others that can, is told of.
func TestAuthoritiesPassedOver(t *testing.T) {
	ca, _, err := access.MakeAuthority()
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(name, []byte(string(ca)+"-----BEGIN CERTIFICATE-----\nnonsense!\n-----END CERTIFICATE-----\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l, err := load(t, "upstreams: {r.corp: {ca_file: "+name+"}}", config.Inputs{})
	if err != nil || len(l.Warnings) != 1 || !strings.Contains(l.Warnings[0], name) || !strings.Contains(l.Warnings[0], "1 of 2") {
		t.Errorf("%v %q", err, l.Warnings)
	}
}

func TestOnlyTheFirstErrorsArePrinted(t *testing.T) {
	text := "listen: " + strings.Repeat("x", 100_000) + "\n"
	for i := range 99 {
		text += fmt.Sprintf("unknown%d: 1\n", i)
	}
	if _, err := load(t, text, config.Inputs{}); err == nil || len(err.Error()) > 50_000 || !strings.HasSuffix(err.Error(), "and 50 more") {
		t.Errorf("got %.60000v, want 50 short errors and a count", err)
	}
}
