package setup

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/deploy"
)

// These tests check that a client keeps the defaults that tidepool's settings would displace.

const registriesFile = "/etc/rancher/k3s/registries.yaml"

var remote = deploy.Server{Address: "10.0.0.1:5000"}

// writeAsEarlierVersion leaves a file and its record as if Write had produced text from what the file has now.
func writeAsEarlierVersion(t *testing.T, name, text, address string) {
	t.Helper()
	f, err := open(name)
	if err == nil {
		_, err = f.write(text, address, false, daemonJSON{})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestNewInsecureRegistriesKeepsLoopback(t *testing.T) {
	withLoopback := []string{remote.URL(), "127.0.0.0/8", "::1/128"}
	for text, want := range map[string][]string{
		"":                                    withLoopback,
		`{"debug": true}`:                     withLoopback,
		`{"insecure-registries": ["a.corp"]}`: {remote.URL(), "a.corp"},
		`{"insecure-registries": []}`:         {remote.URL()},
	} {
		merged, err := daemonJSON{remote}.merge(text)
		if got := daemonList(merged, insecureKey); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v, want %q", text, got, err, want)
		}
		left, err := daemonJSON{}.remove(merged, remote.Address)
		if got := daemonList(left, insecureKey); err != nil || !slices.Equal(got, daemonList(text, insecureKey)) {
			t.Errorf("%s: %q is left, %v", text, got, err)
		}
	}

	root := t.TempDir()
	name := put(t, root, dockerConfig, `{"debug": true}`)
	writeAsEarlierVersion(t, name, `{"debug": true,"registry-mirrors": ["http://10.0.0.1:5000"],"insecure-registries": ["http://10.0.0.1:5000"]}`,
		remote.Address)
	does(t, Updated)(Write(root, "docker", remote))
	if got := daemonList(read(name), insecureKey); !slices.Equal(got, withLoopback) {
		t.Errorf("after an upgrade: got %q, want %q", got, withLoopback)
	}
}

func TestServerOnLoopbackIsListedIfLoopbackIsNot(t *testing.T) {
	for listed, want := range map[string][]string{"a.corp": {server.URL(), "a.corp"}, "127.0.0.0/8": {"127.0.0.0/8"}} {
		root := t.TempDir()
		name := put(t, root, dockerConfig, `{"insecure-registries": ["`+listed+`"]}`)
		does(t, Added)(Write(root, "docker", server))
		if problems, err := Check(root, "docker"); !slices.Equal(daemonList(read(name), insecureKey), want) || len(problems) > 0 || err != nil {
			t.Errorf("got %s, %q, %v, want %q", read(name), problems, err, want)
		}
	}

	root := t.TempDir()
	does(t, Created)(Write(root, "docker", server))
	put(t, root, dockerConfig, `{"registry-mirrors": ["`+server.URL()+`"], "insecure-registries": ["a.corp"]}`)
	if problems, err := Check(root, "docker"); len(problems) != 1 || !strings.Contains(problems[0], "Docker 29.10") {
		t.Errorf("got %q, %v, want a problem with loopback", problems, err)
	}
	does(t, Updated)(Write(root, "docker", server))
	if problems, err := Check(root, "docker"); len(problems) > 0 || err != nil {
		t.Errorf("after the remedy: got %q, %v", problems, err)
	}
}

func TestMirrorForAllRegistriesStaysTheFallback(t *testing.T) {
	const forAll = "mirrors:\n  \"*\":\n    endpoint: [https://a, https://b]\n"
	to := deploy.Server{Address: address, Registries: []string{"quay.io"}}
	ours := to.URL() + "/v2/quay.io"
	for _, c := range []struct {
		name, text, earlier, note string
		want                      []any
	}{
		{name: "no entry of its own", text: forAll, want: []any{ours, "https://a", "https://b"}},
		{name: "an entry of its own", text: forAll + "  quay.io:\n    endpoint: [https://c]\n", want: []any{ours, "https://c"}},
		{name: "a rewrite", text: forAll + "    rewrite: {\"(.*)\": proxy/$1}\n", want: []any{ours}, note: "is not the fallback"},
		{name: "an upgrade", text: forAll, earlier: forAll + "  quay.io:\n    endpoint: [" + ours + "]\n", want: []any{ours, "https://a", "https://b"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			root := t.TempDir()
			name := put(t, root, registriesFile, c.text)
			if c.earlier != "" {
				writeAsEarlierVersion(t, name, c.earlier, address)
			}
			done, err := Write(root, "k3s", to)
			if notes := strings.Join(done.Others, ""); err != nil || !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
				t.Errorf("got %v, %v, want the note %q", done, err, c.note)
			}
			said, _, _ := readYAML(read(name))
			if got, _ := listAt(said, []string{"mirrors", "quay.io", "endpoint"}); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			does(t, Unchanged)(Write(root, "k3s", to))
			left, err := registriesYAML{}.remove(read(name), address)
			if err != nil || strings.Contains(left, "quay.io") != strings.Contains(c.text, "quay.io") || !strings.Contains(left, "https://b") {
				t.Errorf("got %q, %v, want the entries of %q", left, err, c.text)
			}
		})
	}
}

func TestEmptyYAMLDocumentsAreAccepted(t *testing.T) {
	for _, text := range []string{"null # mine\n", "# mine\n~", "--- # mine\n---\n", "a: 1 # mine\n---\n", "a: 1\n---\n# mine\n"} {
		merged, err := registriesYAML{everywhere}.merge(text)
		if err != nil || !strings.Contains(merged, newMirrors) || !strings.Contains(merged, "# mine") ||
			strings.Contains(merged, "a: 1") != strings.Contains(text, "a: 1") {
			t.Errorf("%q: got %q, %v", text, merged, err)
		}
	}
}

func TestCheckFindsAHostThatResolvesNoTags(t *testing.T) {
	root := t.TempDir()
	to := deploy.Server{Address: address, Registries: []string{"quay.io"}, Fallback: true}
	done, err := Write(root, "nerdctl", to)
	if problems, _ := Check(root, "nerdctl"); err != nil || len(problems) > 0 {
		t.Fatalf("got %v, %q", err, problems)
	}
	if err := os.WriteFile(done.File, []byte(strings.Replace(read(done.File), `, "resolve"`, "", 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if problems, err := Check(root, "nerdctl"); len(problems) != 1 || !strings.Contains(problems[0], "bypasses recalls") {
		t.Errorf("got %q, %v, want a problem with the capabilities", problems, err)
	}
}
