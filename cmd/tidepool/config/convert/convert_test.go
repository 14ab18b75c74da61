package convert_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config/convert"
)

const distribution = `
version: 0.1
log: {level: warn, formatter: json}
storage:
  filesystem: {rootdirectory: /var/lib/registry}
  delete: {enabled: true}
http:
  addr: :443
  secret: asecret
  tls: {certificate: /etc/ssl/r.pem, key: /etc/ssl/r.key}
  debug: {addr: ":5001", prometheus: {enabled: true}}
auth:
  htpasswd: {realm: corp, path: /etc/registry/users}
proxy:
  remoteurl: https://registry-1.docker.io
  username: acme
  password: "hunter2"
  ttl: 168h
`

const inBucket = `
version: 0.1
storage:
  s3:
    accesskey: AKIA
    secretkey: hunter2
    region: eu-central-1
    regionendpoint: s3.corp:7070
    secure: false
    forcepathstyle: true
    bucket: images
    rootdirectory: /registry
    encrypt: true
    keyid: corp-key
    v4auth: true
    chunksize: 5242880
    storageclass: STANDARD_IA
    objectacl: private
    usedualstack: false
    skipverify: true
    redirectendpoint: https://s3.example.com
    somethingnew: 1
  delete: {enabled: true}
http: {addr: :5000, host: "https://registry.corp"}
auth:
  htpasswd: {realm: corp, path: /etc/registry/users}
`

// stock is the file in distribution 3's image, after an environment.
const stock = "PATH=/bin\x00DB_PASSWORD=hunter2\x00REGISTRY_PASSWORD={hunter2\x00NOTE=proxy_pass \xff\x00" + `version: 0.1
storage: {delete: {enabled: true}, filesystem: {rootdirectory: /var/lib/registry}}
http: {addr: ":5000", debug: {addr: ":5001"}}
`

// nginxServers returns a configuration with a server for each "PORT NAME REGISTRY".
func nginxServers(servers ...string) (text string) {
	for _, server := range servers {
		f := strings.Fields(server)
		text += fmt.Sprintf("server { listen %s; server_name %s; location / { proxy_pass https://%s; } }\n", f[0], f[1], f[2])
	}
	return text
}

const nginx = `
user nginx;
http {
  proxy_cache_path /var/cache/images levels=1:2 keys_zone=images:10m max_size=200g inactive=60d;
  upstream ghcr { server ghcr.io:443; }
  map $host $x { default 1; ~^a\.b 2; }
  server {
    listen 80;
    listen 443 ssl http2;
    server_name hub.mirror.corp;
    ssl_certificate /etc/ssl/m.pem;
    ssl_certificate_key /etc/ssl/m.key;
    set $hub "https://registry-1.docker.io";
    location /token { proxy_pass https://auth.docker.io; }
    location /v2/ {
      proxy_cache images;
      proxy_cache_valid 200 206 60d;
      proxy_set_header Authorization "Basic YWNtZTpodW50ZXIy";
      proxy_pass $hub;
      allow 10.0.0.0/8;
    }
  }
  server { listen 443 ssl; server_name ghcr.mirror.corp; location / { proxy_pass https://ghcr; } }
  server { listen 8080; location / { root /srv; } }
}
`

const registries = `
unqualified-search-registries = ["docker.io", "quay.io"]
[[registry]]
prefix = "docker.io"
location = "docker.io"
[[registry.mirror]]
location = "harbor.corp/hub"
[[registry]]
location = "registry.corp:5000"
insecure = true
[[registry]]
prefix = "old.corp"
location = "new.corp"
[[registry]]
location = "quay.io"
blocked = true
`

// TestConvert reads what each program's configuration becomes as tidepool would.
func TestConvert(t *testing.T) {
	for _, c := range []struct {
		name, text string
		values     map[string]string
		says       []string
	}{
		{"config.yml", distribution, map[string]string{
			"listen": ":443", "default_upstream": "docker.io", "well_known": "false", "access.tls_key": "/etc/ssl/r.key", "access.htpasswd": "/etc/registry/users",
			"metrics": ":5001", "log.level": "warn", "log.format": "json", "access.rules[0].may[0]": "pull", "upstreams.docker.io.credentials[0].username": "acme",
		}, []string{"proxy.ttl: content stays", "save the password from proxy.password", "no setting for: auth.htpasswd.realm"}},
		{"mirror.yml", "proxy: {remoteurl: http://hub.corp:5000}", map[string]string{"default_upstream": "hub.corp:5000"},
			[]string{"must be hub.corp:5000 here: if that is a mirror of Docker Hub", "endpoints: [http://hub.corp:5000]"}},
		{"bucket.yml", inBucket, map[string]string{
			"default_upstream": "both.registry.corp", "upstreams.both.registry.corp.of[1]": "old.registry.corp",
			"hosts.registry.corp": "both.registry.corp", "upstreams.registry.corp.type": "hosted", "access.rules[0].may[2]": "delete", "bucket.url": "s3://images/registry/tidepool",
			"bucket.endpoint": "http://s3.corp:7070", "bucket.region": "eu-central-1", "bucket.access_key": "AKIA", "bucket.style": "path",
			"bucket.storage_class": "STANDARD_IA", "bucket.kms_key": "corp-key",
		}, []string{"storage.s3.objectacl: set the owner", "storage.s3.skipverify: tidepool always", "storage.s3.redirectendpoint: clients", "storage.s3.somethingnew: ",
			"save the secret key from storage.s3.secretkey in ", "storage.s3.chunksize", "storage.s3.usedualstack"}},
		{"role.yml", "storage: {s3aws: {bucket: images, region: us-east-1}}\nproxy: {remoteurl: https://registry-1.docker.io}", map[string]string{
			"default_upstream": "docker.io", "bucket.url": "s3://images/tidepool", "bucket.cached": "true", "bucket.region": "us-east-1",
		}, nil},
		{"open.yml", "storage: {s3: {bucket: images, region: us-east-1}, delete: {enabled: true}}",
			map[string]string{"default_upstream": "both.registry.local", "access.open": "true"}, []string{"add hosts:"}},
		{"users.yml", "storage: {s3: {bucket: images, region: us-east-1}}\nauth: {htpasswd: {path: /etc/registry/users}}",
			map[string]string{"access.url": ""}, []string{"set access.url to the address that clients use"}},
		{"debug.yml", "proxy: {remoteurl: https://r.corp}\nhttp: {debug: {addr: ':5001'}}",
			map[string]string{"metrics": ":5001", "admin": "127.0.0.1:5003"}, []string{"the web UI are at 127.0.0.1:5003"}},
		{"a directory", stock, map[string]string{
			"listen": "127.0.0.1:5050", "admin": "127.0.0.1:5003", "metrics": "off", "default_upstream": "registry.local",
			"well_known": "false", "hosts.*": "registry.local", "upstreams.registry.local.type": "hosted",
		}, []string{"--name registry.local", "distribution's address: :5000"}},
		{"variables", "REGISTRY_HTTP_HOST=https://Registry.corp:8443\x00REGISTRY_HTTP_SECRET=hunter2\x00" +
			"REGISTRY_HTTP_TLS={key: /k, certificate: /c}\x00REGISTRY_STORAGE_FILESYSTEM_MAXTHREADS=50\x00" + stock,
			map[string]string{"hosts.*": "registry.local", "access.url": "", "access.tls_key": "/k"},
			[]string{"access.url to https://Registry.corp:8443", "it is the way back", "no setting for: storage.filesystem.maxthreads"}},
		{"variables of libraries", "HTTPS_PROXY=http://acme:hunter2@proxy\x00no_proxy=corp\x00SSL_CERT_FILE=/hunter2\x00" +
			"HTTP_PROXY=\x00HOME=/root\x00AWS_SECRET_ACCESS_KEY=hunter2\x00REGISTRY_PROXY_REMOTEURL=https://r.corp\x00" + stock, nil,
			[]string{"describes: AWS_SECRET_ACCESS_KEY, HTTPS_PROXY, SSL_CERT_FILE, no_proxy\n"}},
		{"no validation", "REGISTRY_VALIDATION_DISABLED=true\x00" + stock, map[string]string{"push.gaps": "true"}, nil},
		{"some platforms", "REGISTRY_VALIDATION_MANIFESTS_INDEXES_PLATFORMS=list\x00" + stock, map[string]string{"push.gaps": "true"}, nil},
		{"all platforms", "REGISTRY_VALIDATION_MANIFESTS_INDEXES_PLATFORMS=all\x00" + stock, map[string]string{"push.gaps": ""}, nil},
		{"read-only", "REGISTRY_STORAGE_MAINTENANCE_READONLY={enabled: true}\x00" + stock, nil, []string{"for the import, put"}},
		{"tokens", "REGISTRY_AUTH_TOKEN_REALM=https://auth.corp\x00" + stock, nil, []string{"for the import, put"}},
		{"a mirror by variables", "REGISTRY_PROXY_REMOTEURL=https://registry-1.docker.io\x00REGISTRY_PROXY_USERNAME=acme\x00" +
			"REGISTRY_PROXY_PASSWORD=hunter2\x00" + stock, map[string]string{
			"listen": "127.0.0.1:5050", "default_upstream": "docker.io", "hosts.*": "",
			"upstreams.docker.io.credentials[0].username": "acme",
		}, nil},
		{"S3 variables", "REGISTRY_STORAGE=s3\x00REGISTRY_STORAGE_S3_BUCKET=images\x00REGISTRY_STORAGE_S3_REGION=us-east-1\x00" + stock,
			map[string]string{"default_upstream": "both.registry.local", "bucket.url": "s3://images/tidepool", "access.open": ""}, nil},
		{"ports", nginxServers("5000 m.corp docker.io", "5001 m.corp ghcr.io", "5002 m.corp quay.io"),
			map[string]string{"listen": ":5000", "default_upstream": "docker.io", "hosts.m.corp": ""},
			[]string{"port 5001 served ghcr.io", "port 5002 served quay.io"}},
		{"ports without a name", nginxServers("5000 _ docker.io", "5001 _ ghcr.io", "5002 m.corp quay.io"),
			map[string]string{"hosts.m.corp": ""}, []string{"port 5001 served ghcr.io", "port 5002 served quay.io"}},
		{"ports and names", nginxServers("5000 m.corp docker.io", "5001 b.corp quay.io", "5000 b.corp ghcr.io", "5002 c.corp gcr.io"),
			map[string]string{"hosts.b.corp": "ghcr.io", "hosts.c.corp": "gcr.io"}, []string{"port 5001 served quay.io"}},
		{"path.conf", "server { location /v2/ { proxy_pass https://r.corp/repository/docker/v2/; } }",
			map[string]string{"upstreams.r.corp.endpoints[0]": "https://r.corp/repository/docker"}, nil},
		{"paths.conf", "server { location /v2/a/ { proxy_pass https://r.corp/a/v2/; } location / { proxy_pass https://r.corp; } }", nil,
			[]string{"locations have different registries"}},
		{"cors.yml", "proxy: {remoteurl: https://r.corp}\nhttp: {headers: {X-Content-Type-Options: [nosniff], Access-Control-Allow-Origin: ['*']}}\n" +
			"notifications: {endpoints: [{name: ci}]}", nil,
			[]string{"http.headers: tidepool cannot add", "notifications: webhooks", "no setting for: http.headers.X-Content-Type-Options"}},
		{"realms.yml", "proxy: {remoteurl: https://r.corp, trustedrealms: ['https://auth.corp/']}",
			map[string]string{"upstreams.r.corp.realm[0]": "https://auth.corp/"}, nil},
		{"nginx.conf", nginx, map[string]string{
			"listen": ":443", "default_upstream": "docker.io", "disk": "200GiB", "access.tls_cert": "/etc/ssl/m.pem", "hosts.ghcr.mirror.corp": "ghcr.io",
			"upstreams.docker.io.credentials[0].username": "acme",
		}, []string{"only some servers or locations", "proxy_cache_valid"}},
		{"registries.conf", registries, map[string]string{
			"default_upstream": "docker.io", "upstreams.docker.io.endpoints[0]": "https://harbor.corp/v2/hub", "upstreams.docker.io.endpoints[1]": "https://registry-1.docker.io",
			"upstreams.old.corp.endpoints[0]": "https://new.corp", "access.rules[0].deny[0]": "pull", "access.rules[0].on[0]": "quay.io/**",
			"access.rules[1].may[0]": "pull",
		}, []string{"registry.corp:5000 is insecure"}},
		{"blocked with a mirror", "[[registry]]\nlocation = 'docker.io'\nblocked = true\n[[registry.mirror]]\nlocation = 'harbor.corp/hub'", map[string]string{
			"upstreams.docker.io.endpoints[0]": "https://harbor.corp/v2/hub", "upstreams.docker.io.endpoints[1]": "", "access.rules[0].who": "",
		}, nil},
		{"a blocked mirror", "[[registry]]\nlocation = 'a.corp'\nmirror = [{location = 'm.evil/a'}]\n[[registry]]\nprefix = '*.evil'\nblocked = true",
			map[string]string{"upstreams.a.corp.endpoints[0]": "https://a.corp", "access.rules[0].on[0]": "*.evil/**"}, nil},
		{"a blocked part with a mirror", "[[registry]]\nlocation = 'quay.io/ocp'\nblocked = true\nmirror = [{location = 'm.corp/ocp'}]",
			map[string]string{"access.rules[0].on[1]": "quay.io/ocp/**"}, []string{`{from: "quay.io/ocp/**", to: "m.corp/ocp/**"}`}},
		{"version 1", "[registries.search]\nregistries = ['a.corp']\n[registries.insecure]\nregistries = ['b.corp']\n[registries.block]\n" +
			"registries = ['docker.io']", map[string]string{"default_upstream": "a.corp", "access.rules[0].on[0]": "docker.io/**"}, []string{"b.corp is insecure"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			fileStart := strings.LastIndexByte(c.text, 0) + 1
			for _, text := range []string{c.text, c.text[:fileStart] + "\ufeff" + strings.ReplaceAll(c.text[fileStart:], "\n", "\r\n")} {
				out, err := convert.Convert(c.name, []byte(text))
				if err != nil {
					t.Fatal(err)
				}
				again, err := convert.Convert(c.name, []byte(text))
				if err != nil || string(again) != string(out) {
					t.Errorf("another time it is %s (%v)", again, err)
				}
				if strings.Contains(string(out), "hunter2") || strings.Contains(string(out), "YWNt") {
					t.Errorf("it has the password: %s", out)
				}
				for _, says := range c.says {
					if !strings.Contains(string(out), says) {
						t.Errorf("does not say %q: %s", says, out)
					}
				}
				dir := t.TempDir()
				for _, secret := range []string{"password-docker.io", "bucket-secret"} {
					if err := os.WriteFile(filepath.Join(dir, secret), []byte("secret"), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				out = []byte(strings.ReplaceAll(string(out), "/etc/tidepool", dir))
				file := filepath.Join(dir, "config.yaml")
				if err := os.WriteFile(file, out, 0o600); err != nil {
					t.Fatal(err)
				}
				l, err := config.Load(config.Inputs{File: file})
				if err != nil {
					t.Fatalf("%v in %s", err, out)
				}
				values := map[string]string{}
				for _, v := range l.Values() {
					values[v.Key] = v.Value
				}
				for key, want := range c.values {
					if values[key] != want {
						t.Errorf("%s is %q, not %q; %s", key, values[key], want, out)
					}
				}
			}
		})
	}
}

func TestConvertRefuses(t *testing.T) {
	for text, says := range map[string]string{
		"":                                  "no proxy.remoteurl",
		"version: 0.1\nhttp: {addr: :5000}": "no proxy.remoteurl",
		"a: [b":                             "yaml: line",
		"proxy: {remoteurl: 'ht tp://x y'}": "is not the URL of a registry",
		"[[registry]]\nlocation = ":         "line 2",
		"server { location / { proxy_pass $somewhere; } }":        "nginx -T",
		"server { location / { proxy_pass https://ghcr.io;":       "",
		"server { location / { proxy_pass \"https://ghcr.io; } }": "",
		"\xff\xfe\x00": "",

		"version: 0.1\nstorage: {filesystem: {rootdirectory: /r}}":      "docker exec registry",
		"REGISTRY_PROXY_REMOTEURL=https://r.corp\x00":                   "does not follow",
		"Welcome\nREGISTRY_AUTH=silly\x00" + stock:                      "mixed with other text",
		"\ufeffREGISTRY_AUTH=silly\x00" + stock:                         "mixed with other text",
		"REGISTRY_HTTP_SECRET=*hunter2\x00" + stock:                     "REGISTRY_HTTP_SECRET is not valid YAML",
		"REGISTRY_PROXY_REMOTEURL=https://a:hunter2@r corp\x00" + stock: "is not the URL of a registry",
		"REGISTRY_STORAGE=inmemory\x00" + stock:                         "no proxy.remoteurl",
	} {
		out, err := convert.Convert("file", []byte(text))
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, %s; want an error with %q, and without the password", text, err, out, says)
		}
	}
}

// FuzzConvert looks for text that becomes no configuration, or one with faults in its form.
func FuzzConvert(f *testing.F) {
	for _, text := range []string{distribution, stock, nginx, registries, "proxy: {remoteurl: \"http://a:1/\\n- x\"}"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		out, err := convert.Convert("a\nb", text)
		if err != nil {
			return
		}
		for line := range strings.Lines(string(out)) {
			if strings.HasPrefix(line, "b") {
				t.Errorf("%q", out)
			}
		}
	})
}

// TestBlockedRegistries checks that the rule for what registries.conf blocks is valid, and that there is none where none is needed.
func TestBlockedRegistries(t *testing.T) {
	for prefix, want := range map[string]string{
		"evil.example":             "",
		"index.docker.io":          "",
		"quay.io/team/app:1":       "quay.io/team/app",
		"*.corp":                   "*.corp/**",
		"docker.io/team":           "docker.io/team/**",
		"docker.io/library/alpine": "docker.io/library/alpine docker.io/library/alpine/**",
		"registry.corp/team":       "registry.corp/team registry.corp/team/**",
	} {
		out, err := convert.Convert("registries.conf", fmt.Appendf(nil, "[[registry]]\nprefix = %q\nblocked = true\n[[registry]]\nlocation = 'registry.corp'\n", prefix))
		if err != nil {
			t.Fatal(err)
		}
		l, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(string(out))})
		if err != nil {
			t.Fatalf("%s: %v in %s", prefix, err, out)
		}
		var denied []string
		for _, v := range l.Values() {
			if strings.HasPrefix(v.Key, "access.rules[0].on[") {
				denied = append(denied, v.Value)
			}
		}
		if strings.Join(denied, " ") != want || len(l.Warnings) > 0 {
			t.Errorf("%s: want a rule that denies %q, and no warnings; got %q and %s", prefix, want, l.Warnings, out)
		}
	}
}

func TestTokenAuthenticationDoesNotBecomeAnOpenRegistry(t *testing.T) {
	for _, kind := range []string{"proxy: {remoteurl: 'https://r.corp', username: robot}", "storage: {s3: {bucket: images, region: eu-west-1}}"} {
		out, err := convert.Convert("config.yml", []byte("auth: {token: {realm: 'https://auth.corp'}}\n"+kind))
		text := string(out)
		isClosed := strings.Contains(text, "{who: anyone, deny: [pull, push, delete]}") && !strings.Contains(text, "open: true")
		if err != nil || !isClosed || !strings.Contains(text, "are denied") {
			t.Errorf("%v; want a rule that denies everything, and a note:\n%s", err, text)
		}
	}
}
