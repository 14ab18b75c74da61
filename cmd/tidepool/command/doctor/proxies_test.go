package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestEachLocationOfAProxy checks which parts of a proxy's files are named because they hide their clients.
func TestEachLocationOfAProxy(t *testing.T) {
	const pass, tell = "proxy_pass http://127.0.0.1:5000; ", "proxy_set_header X-Forwarded-For $remote_addr; "
	ours := regexp.MustCompile(`127\.0\.0\.1:5000\b`)
	for _, x := range []struct{ nginx, haproxy, want string }{
		{nginx: "server { location /v2/ { " + pass + tell + "} location /token { " + pass + "} }", want: "add this to location /token in"},
		{nginx: "server { location / { " + pass + "include snippets/headers; } }"},
		{nginx: "server { " + tell + "location / { " + pass + "} }"},
		{nginx: "server { " + tell + "location / { " + pass + "proxy_set_header Host $host; } }", want: "add this to location / in"},
		{nginx: "server { location / { " + tell + "if ($request_method = GET) { " + pass + "} } }"},
		{nginx: "server { location / { " + pass + "proxy_set_header X-Forwarded-Proto $scheme; } }"},
		{nginx: "server { location / { " + pass + "proxy_set_header X-Forwarded-For $http_x_forwarded_for; } }", want: "add this"},
		{nginx: "server { location / { " + pass + `proxy_set_header X-Forwarded-For ""; } }`, want: "add this"},
		{nginx: "upstream pool { server 127.0.0.1:5000; } server { location / { proxy_pass http://pool/; } }", want: "add this"},
		{nginx: "server { set $to 127.0.0.1:5000; location / { proxy_pass http://$to$request_uri; } }", want: "add this"},
		{nginx: "server { location / { proxy_pass http://127.0.0.1:50001; } } include conf.d/a.conf;"},
		{nginx: "server { listen 5443; proxy_pass 127.0.0.1:5000; }", want: "forwards connections"},
		{nginx: "server { location / { " + pass + `add_header A "b; } }`, want: "cannot be parsed"},
		{haproxy: "backend web\n option forwardfor\nbackend pool\n server a 127.0.0.1:5000\n", want: "add this to backend pool in"},
		{haproxy: "defaults\n option  forwardfor\nbackend pool\n server a 127.0.0.1:5000 check\n"},
		{haproxy: "frontend in\n option forwardfor\n default_backend pool\nbackend pool\n server a 127.0.0.1:5000\n"},
		{haproxy: "defaults\n option forwardfor\nlisten pool\n mode tcp\n server a 127.0.0.1:5000\n", want: "forwards connections"},
	} {
		root := t.TempDir()
		for name, text := range map[string]string{
			"nginx/nginx.conf": "http { include /etc/nginx/conf.d/*.conf; }", "nginx/conf.d/a.conf": x.nginx, "nginx/snippets/headers": tell,
			"nginx/conf.d/a.conf.old": "server { location / { " + pass + "} }", "haproxy/haproxy.cfg": x.haproxy,
		} {
			file := filepath.Join(root, "etc", name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		got := append(nginxHiding(root, ours), haproxyHiding(root, ours)...)
		if len(got) != min(1, len(x.want)) || len(got) > 0 && !strings.Contains(got[0], x.want) {
			t.Errorf("%+v: %q", x, got)
		}
	}
}
