package setup

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/deploy"
)

const address = "127.0.0.1:5000"

// merges is what a text becomes by merge, and what is left by remove then; where want is empty, merge refuses, and says
// why.
type merges struct{ name, text, want, left, why string }

func (m merges) check(t *testing.T, f fileFormat) {
	t.Helper()
	got, err := f.merge(m.text)
	if m.want == "" {
		if err == nil || !strings.Contains(err.Error(), m.why) {
			t.Fatalf("%q, %v: want a refusal that says %q", got, err, m.why)
		}
		return
	}
	if err != nil || got != m.want {
		t.Fatalf("%v\n got %q\nwant %q", err, got, m.want)
	}
	if again, err := f.merge(got); again != got || err != nil {
		t.Errorf("a second time it becomes %q, %v", again, err)
	}
	left, err := f.remove(got, address)
	if err != nil || left != m.left {
		t.Errorf("taken out: %v\n got %q\nwant %q", err, left, m.left)
	}
	if again, err := f.remove(left, address); again != left || err != nil {
		t.Errorf("taken out a second time it becomes %q, %v", again, err)
	}
}

const newDaemon = "{\n  \"registry-mirrors\": [\"http://127.0.0.1:5000\"]\n}\n"

func TestDaemonJSON(t *testing.T) {
	for _, m := range []merges{
		{"no file", "", newDaemon, "{}\n", ""},
		{"blank", " \n", newDaemon, "{}\n", ""},
		{"a byte order mark alone", bom, newDaemon, "{}\n", ""},
		{"empty object", "{}\n", newDaemon, "{}\n", ""},
		{"other keys, their order and odd numbers", "{\n    \"b\": 1e400,\n    \"a\": 12345678901234567890\n}\n",
			"{\n    \"b\": 1e400,\n    \"a\": 12345678901234567890,\n    \"registry-mirrors\": [\"http://127.0.0.1:5000\"]\n}\n",
			"{\n    \"b\": 1e400,\n    \"a\": 12345678901234567890\n}\n", ""},
		{"one line", `{"a":"}],\"","b":{"registry-mirrors":3}}`, `{"a":"}],\"","b":{"registry-mirrors":3},"registry-mirrors": ["http://127.0.0.1:5000"]}`,
			`{"a":"}],\"","b":{"registry-mirrors":3}}`, ""},
		{"another mirror", `{"registry-mirrors": ["https://gcr.test"], "a": 1}`,
			`{"registry-mirrors": ["http://127.0.0.1:5000", "https://gcr.test"], "a": 1}`, `{"registry-mirrors": ["https://gcr.test"], "a": 1}`, ""},
		{"other mirrors, a line each", "{\n\t\"registry-mirrors\": [\n\t\t\"https://a\",\n\t\t\"https://b\"\n\t]\n}",
			"{\n\t\"registry-mirrors\": [\n\t\t\"http://127.0.0.1:5000\",\n\t\t\"https://a\",\n\t\t\"https://b\"\n\t]\n}",
			"{\n\t\"registry-mirrors\": [\n\t\t\"https://a\",\n\t\t\"https://b\"\n\t]\n}", ""},
		{"an empty list", "{\"registry-mirrors\": [ ],\n\"a\": 1}", "{\"registry-mirrors\": [\"http://127.0.0.1:5000\"],\n\"a\": 1}", "{\n\"a\": 1}", ""},
		{"there already, with a slash", `{"registry-mirrors": ["http:\/\/127.0.0.1:5000/"]}`, `{"registry-mirrors": ["http:\/\/127.0.0.1:5000/"]}`, "{}", ""},
		{"CRLF and a byte order mark", bom + "{\r\n  \"debug\": true\r\n}\r\n",
			"{\r\n  \"debug\": true,\r\n  \"registry-mirrors\": [\"http://127.0.0.1:5000\"]\r\n}\r\n", "{\r\n  \"debug\": true\r\n}\r\n", ""},
		{"a key written with escapes", `{"registry\u002dmirrors": []}`, `{"registry\u002dmirrors": ["http://127.0.0.1:5000"]}`, `{}`, ""},
		{name: "comments", text: "{\n  // here\n  \"a\": 1\n}", why: "not valid JSON, at line 2"},
		{name: "a comma too many", text: "{\n\"a\": 1,\n}", why: "not valid JSON, at line 3"},
		{name: "cut off", text: "{\n\"a\": [\n", why: "not valid JSON, at line 3"},
		{name: "two", text: "{}{}", why: "after top-level value"},
		{name: "no object", text: "[1]", why: "not an object"},
		{name: "null", text: "null", why: "not an object"},
		{name: "UTF-16", text: "\xff\xfe{\x00}\x00", why: "not valid JSON, at line 1"},
		{name: "no list", text: `{"registry-mirrors": "https://a"}`, why: "not a list of addresses"},
		{name: "a list of others", text: `{"registry-mirrors": [1]}`, why: "not a list of addresses"},
		{name: "null as the list", text: `{"registry-mirrors": null}`, why: "not a list of addresses"},
		{name: "twice", text: `{"registry-mirrors": [], "registry-mirrors": []}`, why: "twice"},
	} {
		t.Run(m.name, func(t *testing.T) { m.check(t, daemonJSON{server}) })
	}
}

// everywhere is a server for all registries, which are one key in k3s' file.
var everywhere = deploy.Server{Address: address, Registries: []string{}, AnyUpstream: true}

// What the file said of the server before tidepool stays there, also if that is all that is left.
func TestInsecureAgain(t *testing.T) {
	said := `{"insecure-registries": ["127.0.0.1:5000"]}`
	for before, want := range map[string]string{said: said, "{}": "{}", "": "{}"} {
		if got, err := (daemonJSON{}).insecureAgain("{}", before, address); got != want || err != nil {
			t.Errorf("%q: %q, %v", before, got, err)
		}
	}
}

const newMirrors = "mirrors:\n  \"*\":\n    endpoint:\n      - \"http://127.0.0.1:5000\"\n"

func TestRegistriesYAML(t *testing.T) {
	const login = "configs:\n  a.test: {auth: {username: me}} # mine\n"
	const oldValues = "configs:\n  a.test:\n    auth: {username: no, password: 0123}\n    tls:\n      insecure_skip_verify: yes\n"
	const nearMirror = "mirrors:\n  # near\n  docker.io:\n    endpoint: [\"https://a\"]\n"
	forAll := strings.TrimPrefix(newMirrors, "mirrors:\n")
	for _, m := range []merges{
		{"no file", "", newMirrors, "", ""},
		{"comments", "# mine", "# mine\n" + newMirrors, "# mine\n", ""},
		{"an empty document", "---\n", "---\n" + newMirrors, "", ""},
		{"other keys and comments", "# mine\n\n" + login, "# mine\n\n" + login + newMirrors, "# mine\n\n" + login, ""},
		{"values that YAML 1.1 reads differently", oldValues, oldValues + newMirrors, oldValues, ""},
		{"no last newline, CRLF, a byte order mark", bom + "a: 1\r\nb: 2",
			"a: 1\r\nb: 2\r\n" + strings.ReplaceAll(newMirrors, "\n", "\r\n"), "a: 1\r\nb: 2\r\n", ""},
		{"empty mirrors", "mirrors: # none\n" + login, "mirrors: # none\n" + forAll + login, login + "\n# none\n", ""},
		{"another registry's mirror", "mirrors:\n    # near\n    docker.io:\n        endpoint: [\"https://a\"]\n\n" + login,
			newMirrors + strings.TrimPrefix(nearMirror, "mirrors:\n") + login, nearMirror + login, ""},
		{"another one for all", "mirrors:\n  '*':\n    endpoint:\n    # far\n    -   https://a\n    rewrite: {a: b}\n",
			"mirrors:\n  '*':\n    endpoint:\n      - \"http://127.0.0.1:5000\"\n      # far\n      - https://a\n    rewrite: {a: b}\n",
			"mirrors:\n  '*':\n    endpoint:\n      # far\n      - https://a\n    rewrite: {a: b}\n", ""},
		{"a list in brackets", "mirrors: {\"*\": {endpoint: [ \"https://ä\" ]}}\n",
			"mirrors: {\"*\": {endpoint: [\"http://127.0.0.1:5000\", \"https://ä\"]}}\n", "mirrors: {\"*\": {endpoint: [\"https://ä\"]}}\n", ""},
		{"only other settings for all", "mirrors:\n  \"*\":\n    rewrite: {a: b}\n",
			"mirrors:\n  \"*\":\n    endpoint:\n      - \"http://127.0.0.1:5000\"\n    rewrite: {a: b}\n", "mirrors:\n  \"*\":\n    rewrite: {a: b}\n", ""},
		{"in brackets", "{a: 1}\n", "{a: 1, mirrors: {\"*\": {endpoint: [\"http://127.0.0.1:5000\"]}}}\n", "{a: 1}\n", ""},
		{"no endpoint said", "mirrors:\n  \"*\":\n    endpoint:\n", newMirrors, "", ""},
		{"there already", "mirrors:\n  \"*\": {endpoint: ['http://127.0.0.1:5000/']}\na: 1\n",
			"mirrors:\n  \"*\": {endpoint: ['http://127.0.0.1:5000/']}\na: 1\n", "a: 1\n", ""},
		{name: "an alias", text: "x: &x {endpoint: [a]}\nmirrors:\n  \"*\": *x\n", why: "cannot be changed safely"},
		{name: "an anchor", text: "mirrors:\n  \"*\": &x {endpoint: [a]}\n  docker.io: *x\n", why: "cannot be changed safely"},
		{name: "tabs", text: "a:\n\tb: 1\n", why: "valid YAML"},
		{name: "a key twice", text: "a: 1\na: 2\n", why: "valid YAML"},
		{name: "a list", text: "- a\n", why: "valid YAML"},
		{name: "two documents", text: "a: 1\n---\nb: 1\n", why: "several YAML documents"},
		{name: "mirrors as a list", text: "mirrors: [a]\n", why: "mirrors is not a mapping"},
		{name: "one endpoint without a list", text: "mirrors:\n  \"*\":\n    endpoint: https://a\n", why: "is not a list"},
	} {
		t.Run(m.name, func(t *testing.T) { m.check(t, registriesYAML{everywhere}) })
	}
}

// A list in brackets is changed by others in their ways, and still loses only what is ours.
func TestRemoveFromBrackets(t *testing.T) {
	for text, want := range map[string]string{
		`[a, "http://127.0.0.1:5000"]`:           `[a]`,
		`[a , "http://127.0.0.1:5000" , b]`:      `[a, b]`,
		`["http://127.0.0.1:5000" ,b]`:           `[b]`,
		`[ 'http://127.0.0.1:5000/', "b,]", c ]`: `["b,]", c]`,
	} {
		got, err := registriesYAML{}.remove("mirrors: {\"*\": {endpoint: "+text+"}}\n", address)
		if err != nil || got != "mirrors: {\"*\": {endpoint: "+want+"}}\n" {
			t.Errorf("%s: %q, %v", text, got, err)
		}
	}
}

func TestTables(t *testing.T) {
	_, ours := deploy.Client("podman", server)
	podman := tables{"podman", ours, address}
	corp := "[[registry]]\nlocation = \"registry.corp\" # ours\ninsecure = true\n"
	for _, m := range []merges{
		{"no file", "", mark + ours, "", ""},
		{"comments", "# mine", "# mine\n" + mark + ours, "# mine\n", ""},
		{"comments, CRLF, a byte order mark", bom + "# mine\r\n\r\n", bom + "# mine\r\n\r\n" + mark + ours, bom + "# mine\r\n\r\n", ""},
		{"pasted by hand", ours + "# mine\n", ours + "# mine\n", "# mine\n", ""},
		{"more behind it", "# a\n" + mark + ours + "# b\n[x]\n", "# a\n" + mark + ours + "# b\n[x]\n", "# a\n# b\n[x]\n", ""},
		{"other tables", "a = 1\n" + corp, "a = 1\n" + corp + mark + ours, "a = 1\n" + corp, ""},
		{"ours with a line of others", strings.Replace(ours, "\n\n", "\nblocked = true\n\n", 1) + corp, corp + mark + ours, corp, ""},
		{"ours for more registries", "[[registry]]\nprefix = \"a.corp\"\nlocation = \"" + address + "/a.corp\"\n\n" + ours, mark + ours, "", ""},
	} {
		t.Run(m.name, func(t *testing.T) { m.check(t, podman) })
	}
	_, ours = deploy.Client("buildkit", server)
	for _, m := range []merges{
		{"other settings", "debug = true\n[worker.oci]\n  gc = true", "debug = true\n[worker.oci]\n  gc = true\n" + mark + ours, "debug = true\n[worker.oci]\n  gc = true\n", ""},
		{name: "another mirror", text: "[registry.\"docker.io\"]\n  mirrors = [\"a\"]\n", why: "add the output of `tidepool setup buildkit --address 127.0.0.1:5000`"},
		{name: "another mirror, in a table of all", text: "[registry]\n  \"docker.io\" = {mirrors = [\"a\"]}\n", why: "add the output"},
		{name: "another mirror, without a table", text: "registry.\"docker.io\".mirrors = [\"a\"]\n", why: "add the output"},
	} {
		t.Run(m.name, func(t *testing.T) { m.check(t, tables{"buildkit", ours, address}) })
	}
}

// Whatever object there is: it stays what it was, in its order, with the server before other mirrors; and without it
// again, it is what it was.
func FuzzDaemonJSON(f *testing.F) {
	f.Add(`{"a": 1, "registry-mirrors": ["x" , "y"], "b": {}}`)
	f.Add("{ }")
	f.Add(`{"registry-mirrors":[]}`)
	f.Fuzz(func(t *testing.T, text string) {
		merged, err := daemonJSON{server}.merge(text)
		if err != nil || merged == text || strings.TrimSpace(strings.TrimPrefix(text, bom)) == "" {
			return
		}
		was, is := decoded(t, text), decoded(t, merged)
		list, _ := was["registry-mirrors"].([]any)
		was["registry-mirrors"] = append([]any{"http://" + address}, list...)
		if !reflect.DeepEqual(was, is) {
			t.Fatalf("%q became %q", text, merged)
		}
		left, err := daemonJSON{}.remove(merged, address)
		if err != nil {
			t.Fatal(err)
		}
		delete(was, "registry-mirrors")
		if len(list) > 0 {
			was["registry-mirrors"] = list
		}
		if is := decoded(t, left); !reflect.DeepEqual(was, is) {
			t.Fatalf("%q became %q again", text, left)
		}
	})
}

func decoded(t *testing.T, text string) map[string]any {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(strings.TrimPrefix(text, bom)))
	d.UseNumber()
	var v map[string]any
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v: %q", err, text)
	}
	return v
}

// Whatever YAML there is: it is changed as it should be, or not at all, which merge and remove prove themselves.
func FuzzRegistriesYAML(f *testing.F) {
	f.Add("mirrors:\n  \"*\":\n    endpoint: [a]\n")
	f.Add("mirrors: &a\n- \"*\"\n")
	f.Add("? a\n: b\n")
	f.Add("# mine\nmirrors: {old.test: {endpoint: ['http://" + address + "']}}\n")
	f.Add("configs:\n  a: {tls: {ca_file: b}}\nmirrors:\n  docker.io:\n")
	secure := deploy.Server{Address: "https://" + address, CA: "ca.pem", Registries: []string{"docker.io", "ghcr.io"}}
	f.Fuzz(func(t *testing.T, text string) {
		for _, to := range []deploy.Server{everywhere, secure} {
			merged, err := registriesYAML{to}.merge(text)
			if err != nil {
				continue
			}
			if again, err := (registriesYAML{to}).merge(merged); err != nil || again != merged {
				t.Fatalf("%q became %q, and then %q, %v", text, merged, again, err)
			}
			_, _ = registriesYAML{}.remove(merged, to.Address)
		}
	})
}

// Whatever there is in a file of tables: what is not about the server stays, each line of it, in its order.
func FuzzTables(f *testing.F) {
	f.Add("a = 1\n[[registry]]\nlocation = \"127.0.0.1:5000\"\n# b\n[x]\n")
	f.Add("[a.b]\n[a.b.c]\n")
	_, ours := deploy.Client("podman", server)
	form := tables{"podman", ours, address}
	f.Fuzz(func(t *testing.T, text string) {
		merged, err := form.merge(text)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := form.merge(merged); err != nil || again != merged {
			t.Fatalf("%q became %q, and then %q, %v", text, merged, again, err)
		}
		if !strings.Contains(text, address) && !strings.Contains(text, mark) && !strings.HasPrefix(merged, text) {
			t.Fatalf("%q became %q", text, merged)
		}
		if left, err := form.remove(merged, address); err != nil || leadsTo(left, address) && !leadsTo(text, address) {
			t.Fatalf("%q became %q again, %v", merged, left, err)
		}
	})
}
