package convert_test

import (
	"os"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config/convert"
)

const (
	nobody       = "anyone deny pull push delete"
	certificates = "certificate:** may pull; network:127.0.0.1 may admin"
	users        = "user:* may pull"
)

// rulesOf converts a file, and returns the rules of the result in short.
func rulesOf(t *testing.T, name, text string) string {
	t.Helper()
	out, err := convert.Convert(name, []byte(text))
	if err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	cfg, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(strings.ReplaceAll(string(out), "/etc/tidepool", t.TempDir()))})
	if err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	var rules []string
	for _, r := range cfg.Access.Rules {
		words, actions := []string{string(r.Who[0]), "may"}, r.May
		if len(r.Deny) > 0 {
			words[1], actions = "deny", r.Deny
		}
		for _, action := range actions {
			words = append(words, string(action))
		}
		for _, pattern := range r.On {
			words = append(words, string(pattern))
		}
		rules = append(rules, strings.Join(words, " "))
	}
	got := strings.Join(rules, "; ")
	if got == nobody && !strings.Contains(string(out), "are denied, because") {
		t.Errorf("want a note that says why everything is denied:\n%s", out)
	}
	if cfg.Access.Open {
		return "open"
	}
	return got
}

func TestDistributionsRestrictionsSurvive(t *testing.T) {
	const (
		proxy    = "proxy: {remoteurl: 'https://r.corp'}\n"
		tls      = "http: {tls: {certificate: /c, key: /k, clientcas: [/ca]"
		htpasswd = "auth: {htpasswd: {path: /users}}\n"
		hosted   = "storage: {s3: {bucket: images, region: eu-west-1}"
		admin    = "; network:127.0.0.1 may admin"

		stockWithTLS = "REGISTRY_HTTP_TLS_KEY=/k\x00REGISTRY_HTTP_TLS_CERTIFICATE=/c\x00" + stock
	)
	for text, want := range map[string]string{
		proxy:                         "",
		proxy + "auth: {none: {}}":    "",
		proxy + htpasswd:              users,
		proxy + tls + "}}":            certificates,
		proxy + htpasswd + tls + "}}": nobody,
		proxy + tls + ", clientauth: require-any-client-cert}}":     certificates,
		proxy + tls + ", clientauth: verify-client-cert-if-given}}": "",
		proxy + "auth: {silly: {realm: r, service: s}}":             nobody,
		proxy + "auth: custom":                                      nobody,
		proxy + "x: &a {token: {realm: r}}\nauth: *a":               nobody,
		proxy + "<<: {auth: {token: {realm: r}}}":                   nobody,
		proxy + "middleware: {repository: [{name: acl}]}":           nobody,
		proxy + "middleware: {storage: [{name: redirect}]}":         "",
		proxy + "http: {net: unix, addr: /run/registry.sock}":       nobody,
		hosted + "}":                             "anyone may pull push" + admin,
		hosted + ", delete: {enabled: true}}":    "open",
		hosted + "}\n" + tls + "}}":              "certificate:** may pull push" + admin,
		hosted + "}\n" + "auth: {token: {a: b}}": nobody,
		hosted + ", delete: {enabled: true}, maintenance: {readonly: {enabled: true}}}": "anyone may pull" + admin,
		hosted + "}\npolicy: {repository: {classes: [image]}}":                          "anyone may pull" + admin,

		stock: "open",
		"REGISTRY_STORAGE_DELETE_ENABLED=\"true\"\x00" + stock:                          "anyone may pull push" + admin,
		"REGISTRY_STORAGE_DELETE_ENABLED=false\x00" + stock:                             "anyone may pull push" + admin,
		"REGISTRY_STORAGE=filesystem\x00" + stock:                                       "anyone may pull push" + admin,
		"REGISTRY_STORAGE=filesystem\x00REGISTRY_STORAGE_DELETE_ENABLED=on\x00" + stock: "open",
		"REGISTRY_AUTH_HTPASSWD_PATH=/users\x00REGISTRY_AUTH=htpasswd\x00" + stock:      users + " push delete",
		"REGISTRY_auth=none\x00" + stock + htpasswd:                                     users + " push delete",
		"REGISTRY_AUTH=none\x00" + stock + htpasswd:                                     "open",
		"REGISTRY_AUTH=\ntoken:\n  realm: r\x00" + stock + htpasswd:                     nobody,
		"REGISTRY_AUTH=htpasswd\x00" + stock:                                            nobody,

		"REGISTRY_HTTP_TLS_CLIENTCAS= - /ca\x00" + stockWithTLS: "certificate:** may pull push delete" + admin,
	} {
		if got := rulesOf(t, "config.yml", text); got != want {
			t.Errorf("%s\ngot the rules %q, want %q", text, got, want)
		}
	}
}

func TestNginxsRestrictionsSurvive(t *testing.T) {
	const (
		pass    = "proxy_pass https://r.corp;"
		tls     = "listen 443 ssl; ssl_certificate /c; ssl_certificate_key /k; ssl_client_certificate /ca;"
		basic   = "auth_basic corp; auth_basic_user_file /users;"
		office  = "allow 10.1.2.3/8; deny all;"
		offices = "network:127.0.0.1 may admin; network:10.0.0.0/8 may pull; anyone deny pull"
		dumped  = "# configuration file /etc/nginx/nginx.conf:\n"
	)
	server := func(outside, inside string) string {
		return "server { " + outside + " location /v2/ { " + inside + pass + " } }\n"
	}
	for text, want := range map[string]string{
		server("", ""): "",
		server("", "if ($request_method !~ ^(GET|HEAD)$) { return 405; }"):                 "",
		server("", "if ($request_method ~ ^(GET|HEAD)$) { return 405; }"):                  nobody,
		server("", "limit_except GET HEAD { deny all; }"):                                  "",
		server("location /status { "+office+" } location / { return 404; }", ""):           "",
		server("location = /v2/ { return 200; }", "include proxy_params;"):                 "",
		server(tls+"ssl_verify_client optional;", ""):                                      "",
		server(basic, "auth_basic off;"):                                                   "",
		server("", "") + "server { listen 81; deny all; }":                                 "",
		dumped + "http { include conf.d/*; }\n" + server("include tls.conf;", "") + "a b;": "",

		server(tls+"ssl_verify_client on;", ""):                             certificates,
		server("", basic):                                                   users,
		basic + server("location /token { "+pass+" }", ""):                  users,
		server("location /token { "+pass+" }", office):                      offices,
		"http { " + office + server("", "") + " }":                          offices,
		server("allow all;", office):                                        offices,
		server("deny all;", ""):                                             "network:127.0.0.1 may admin; anyone deny pull",
		server("deny 10.0.0.7;", ""):                                        "network:127.0.0.1 may admin; network:10.0.0.7 deny pull; anyone may pull",
		server("", "auth_request /check;"):                                  nobody,
		server("auth_jwt corp;", ""):                                        nobody,
		server("", "access_by_lua_block { ngx.exit(403) }"):                 nobody,
		server("", "internal;"):                                             nobody,
		server("", "limit_except POST { deny all; }"):                       nobody,
		server("", "rewrite ^/v2/(.*) /v2/team/$1 break;"):                  nobody,
		server(`if ($http_x_key != "hunter2") { return 403; }`, ""):         nobody,
		server("location /v2/private/ { return 403; }", ""):                 nobody,
		server("location ~ ^/v2/private/ { deny all; "+pass+" }", ""):       nobody,
		server("location /token { "+basic+pass+" }", ""):                    nobody,
		server(basic, office):                                               nobody,
		server(tls+"ssl_verify_client on; ssl_crl /crl;", ""):               nobody,
		server("set_real_ip_from 10.0.0.1;", "deny 192.0.2.0/24;"):          nobody,
		server("allow unix:; deny all;", ""):                                nobody,
		server("include access.conf;", ""):                                  nobody,
		server("", "") + server("server_name b.corp;", basic):               nobody,
		server("", "") + server("listen 127.0.0.1:81;", ""):                 nobody,
		"server { location /v2/team/ { " + pass + " } }":                    nobody,
		dumped + "http { }\n" + server("include access.conf;", "") + office: nobody,

		server("location /v2/team/ { proxy_set_header Authorization 'Bearer x'; "+pass+" }", ""): nobody,
	} {
		if got := rulesOf(t, "nginx.conf", text); got != want {
			t.Errorf("%s\ngot the rules %q, want %q", text, got, want)
		}
	}
}

func TestRegistriesConfsRestrictionsSurvive(t *testing.T) {
	const table = "[[registry]]\n"
	for text, want := range map[string]string{
		table + "location = 'quay.io/team/app@sha256:12'\nblocked = true":                                              "quay.io/team/app",
		table + "prefix = 'quay.io/team'\nlocation = 'r.corp/team'":                                                    "quay.io/team quay.io/team/**",
		table + "location = 'quay.io'\nblocked = true\nmirror-by-digest-only = true\nmirror = [{location = 'm.corp'}]": "quay.io/**",
		table + "prefix = 'a.corp'\nlocation = 'b.corp'\n" + table + "location = 'b.corp/team'\nblocked = true":        "a.corp/team a.corp/team/**",
	} {
		if got := rulesOf(t, "registries.conf", text); !strings.HasPrefix(got, "anyone deny pull "+want+";") {
			t.Errorf("%s\ngot the rules %q, want the first to deny %s", text, got, want)
		}
	}
}

// A proxy that lent its credentials to everyone must still start, also after the operator has set its public address.
func TestOpenProxyWithCredentialsStarts(t *testing.T) {
	for text, want := range map[string]config.PullPrivate{
		"proxy: {remoteurl: 'https://r.corp', username: a, password: b}":                                               config.PullAnyone,
		"PATH=/bin\x00version: 0.1\nproxy: {remoteurl: 'https://r.corp', username: a, password: b}":                    config.PullAnyone,
		`server { listen 80; location / { proxy_pass https://r.corp; proxy_set_header Authorization "Basic YTpi"; } }`: config.PullAnyone,
		"proxy: {remoteurl: 'https://r.corp'}":                                                                         "",
		"auth: {htpasswd: {path: users}}\nproxy: {remoteurl: 'https://r.corp', username: a, password: b}":              "",
	} {
		converted, err := convert.Convert("old.conf", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		dir := t.TempDir()
		if err := os.WriteFile(dir+"/password-r.corp", []byte("b"), 0o600); err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(converted), "/etc/tidepool", dir)
		l, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text), Flags: map[string][]string{"listen": {":5000"}}})
		if err != nil || l.Access.PullPrivate != want {
			t.Errorf("got %v for\n%s\nwant pull_private: %q", err, converted, want)
		}
	}
}
