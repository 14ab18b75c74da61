package command

import (
	"context"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// serveText starts a server with the addresses in a configuration, so the test needs a network of its own.
func serveText(t *testing.T, text string) {
	cfg, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text), Flags: map[string][]string{"data": {t.TempDir()}}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.Start(t.Context(), cfg.Config, zap.NewNop(), server.Environment{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

// otherRegistry listens at an address, demands a password, and counts the requests that do more than ask what it is.
type otherRegistry struct{ used, credentials atomic.Int64 }

func startOtherRegistry(t *testing.T, address string) *otherRegistry {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	o := new(otherRegistry)
	s := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			o.credentials.Add(1)
		}
		w.Header().Set("X-Request-Id", "as Harbor sends it")
		if !strings.HasPrefix(r.URL.Path, "/v2/") || r.URL.Path == about.AboutPath {
			http.NotFound(w, r)
			return
		}
		o.used.Add(1)
		w.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
		w.WriteHeader(http.StatusUnauthorized)
	})}}
	s.Start()
	t.Cleanup(s.Close)
	return o
}

// besideRegistry starts a site whose access.url does not resolve, and gives commands its token. Their configuration file has the server's
// settings with some changes, as if serve had been given flags; if changes is nil, they have none.
func besideRegistry(t *testing.T, settings, changes deployed.Settings) *operatedSite {
	s := configureOperatedSite(t, 1)
	m := s.Members[0]
	m.Settings["admin"] = "127.0.0.1:5001"
	m.Settings.In("access")["url"] = "https://" + deployed.Name
	m.Settings.In("access")["rules"] = []deployed.Settings{
		{"who": "token:" + deployed.Operator, "may": []string{"pull", "push", "delete"}},
		{"who": "group:dev", "may": []string{"pull", "push"}},
	}
	maps.Copy(m.Settings, settings)
	if m.Settings["admin"] == "off" {
		m.Settings["admin"] = "127.0.0.1:5009" // only for the launcher to wait for
	}
	s.start()
	t.Setenv("TIDEPOOL_TOKEN_FILE", filepath.Join(s.Dir, deployed.Operator))
	file := deployed.Settings{}
	if changes != nil {
		maps.Copy(file, m.Settings)
		maps.Copy(file, settings)
		maps.Copy(file, changes)
	}
	text, err := json.Marshal(file)
	s.Must(err)
	t.Setenv("TIDEPOOL_CONFIG", s.SecretFile("commands.yaml", string(text)))
	return s
}

func TestCommandsFindTheServerBesideAnotherRegistry(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	testenv.Arrange(t, "ip", "address", "add", "172.17.0.1/16", "dev", "lo")
	other := startOtherRegistry(t, "127.0.0.1:5000")
	type settings = deployed.Settings
	for _, c := range []struct {
		name             string
		server, file     settings
		flag, adminInEnv string
	}{
		{name: "flags only", server: settings{"listen": "127.0.0.1:5050"}},
		{name: "the default port on another address", server: settings{"listen": "172.17.0.1:5000"}},
		{name: "a flag overrides the file", server: settings{"listen": ":5050", "admin": "127.0.0.1:5002"}, file: settings{"listen": ":5000"}},
		{name: "admin off", server: settings{"listen": "127.0.0.1:5050", "admin": "off"}, file: settings{}},
		{name: "--server", server: settings{"listen": "127.0.0.1:5050", "admin": "127.0.0.1:5002"}, flag: "--server=127.0.0.1:5002"},
		{name: "TIDEPOOL_SERVER", server: settings{"listen": "127.0.0.1:5050", "admin": "127.0.0.1:5002"}, adminInEnv: "http://127.0.0.1:5002"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.server["admin"] != nil {
				startOtherRegistry(t, "127.0.0.1:5001") // distribution's debug port
			}
			s := besideRegistry(t, c.server, c.file)
			t.Setenv("TIDEPOOL_SERVER", c.adminInEnv)
			const image = deployed.Hosted + "/app:1"
			digest := s.push(image, 1, origintest.Layer{Size: 100}).Top.Digest.String()
			bundle := filepath.Join(s.Dir, "app.tar")
			for _, step := range []struct{ line, wantServed string }{
				{"show " + image, digest}, {"export -o " + bundle + " " + image, digest}, {"delete --yes " + image, ""}, {"import " + bundle, digest},
			} {
				succeeds(t, strings.Fields(step.line+" "+c.flag)...)
				if got := s.pull(s.Members[0], image); got != step.wantServed {
					t.Errorf("after %s, the server has %q, want %q", step.line, got, step.wantServed)
				}
			}
			want := "https://" + server.Reachable(c.server["listen"].(string))
			switch {
			case c.file != nil:
				want = "https://" + deployed.Name + ":443" // clients do use access.url
			case strings.Contains(want, "172.17.0.1"):
				want = "https://" + deployed.Name + ":5000" // the certificate is not valid for that address
			}
			if c.flag == "" {
				if out := succeeds(t, "setup", "docker"); !strings.Contains(out, want) {
					t.Errorf("setup prints %s, want %s", out, want)
				}
			}
			if used, sent := other.used.Swap(0), other.credentials.Swap(0); used+sent > 0 {
				t.Errorf("the other registry got %d requests and %d credentials, want none", used, sent)
			}
		})
	}
}

func TestCommandsUseAnotherRegistryOnlyIfItMayBeMeant(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	other := startOtherRegistry(t, "127.0.0.1:5000")
	type settings = deployed.Settings
	elsewhere := settings{"listen": "127.0.0.1:5050"}
	for _, c := range []struct {
		name        string
		server      settings
		file, flag  string
		isPublished bool // the admin listener is a container's, whose own port 5000 is not this host's
		wantUsed    bool
		want        string
	}{
		{name: "--from", server: elsewhere, flag: "--from=http://127.0.0.1:5000 --server=127.0.0.1:5001", wantUsed: true},
		{name: "--listen", server: elsewhere, flag: "--listen=127.0.0.1:5000", wantUsed: true},
		{name: "no sign of a server", server: settings{"listen": "127.0.0.1:5050", "admin": "off"}, wantUsed: true,
			want: "warning: the server at http://127.0.0.1:5000 is not tidepool"},
		{name: "the file describes a server", server: settings{"listen": "127.0.0.1:5050", "admin": "off"},
			file: "admin: off", want: "is not tidepool: specify tidepool's address with --listen"},
		{name: "a container", server: settings{"listen": "127.0.0.1:5050", "admin": "off"}, isPublished: true,
			want: "is not the one whose admin listener is at 127.0.0.1:5001"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := besideRegistry(t, c.server, nil)
			t.Setenv("TIDEPOOL_CONFIG", s.SecretFile("commands.yaml", "{"+c.file+"}"))
			if c.isPublished {
				listener, err := net.Listen("tcp", "127.0.0.1:5001")
				if err != nil {
					t.Fatal(err)
				}
				defer listener.Close()
				go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					_, _ = w.Write([]byte(`{"schema": 1, "ids": ["A"], "listen": "[::]:5000"}`))
				}))
			}
			_, _, said := typed(t, strings.Fields("delete --yes apps.corp/app:1 "+c.flag)...)
			if isUsed := other.used.Swap(0) > 0; isUsed != c.wantUsed || !strings.Contains(said, c.want) {
				t.Errorf("the other registry was used: %v, want %v; the command says %q, want %q", isUsed, c.wantUsed, said, c.want)
			}
			if sent := other.credentials.Swap(0); sent > 0 && c.flag != "--listen=127.0.0.1:5000" {
				t.Errorf("the other registry got tidepool's token %d times, want never", sent)
			}
		})
	}
}

func TestCommandsForAStoppedServerLeaveAnotherAlone(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	s := besideRegistry(t, deployed.Settings{"listen": "127.0.0.1:5000"}, deployed.Settings{"listen": "127.0.0.1:5010"})
	const image = deployed.Hosted + "/app:1"
	digest := s.push(image, 1, origintest.Layer{Size: 100}).Top.Digest.String()
	if code, _, said := typed(t, "delete", "--yes", image); code == 0 || s.pull(s.Members[0], image) != digest {
		t.Errorf("got exit code %d and %q, want a failure, and the running server's image kept", code, said)
	}
}

// Logins and network rules are for the address that clients use, so --server must lead there.
func TestNamedServerIsReachedAtItsClientsURL(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	testenv.Arrange(t, "ip", "address", "add", "172.17.0.1/16", "dev", "lo")
	origin := origintest.New()
	origin.PutImage("library/app", "1", origintest.Spec{})
	serveText(t, `{listen: ":5050", admin: ":5002", upstreams: {docker.io: {endpoints: ["`+origintest.Serve(t, origin).URL+`"]}},
		access: {rules: [{who: "network:172.17.0.0/16", may: [pull, admin]}]}}`)
	succeeds(t, "show", "app:1", "--server=172.17.0.1:5002")
}

func TestOnlyTheServersHostLearnsWhereItListens(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	testenv.Arrange(t, "ip", "address", "add", "172.17.0.1/16", "dev", "lo")
	s := besideRegistry(t, deployed.Settings{"listen": "127.0.0.1:5050", "admin": ":5001"}, nil)
	for from, want := range map[string]bool{"172.17.0.1": true, "172.17.0.2": false} {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		client := http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}
		res, err := client.Get("http://172.17.0.1:5001/api/v1/listener")
		s.Must(err)
		var doc map[string]any
		s.Must(json.NewDecoder(res.Body).Decode(&doc))
		s.Must(res.Body.Close())
		if doc["ids"] == nil || (doc["listen"] != nil) != want || (doc["tls_cert"] != nil) != want {
			t.Errorf("%s gets %v; want the ID, and the listener's details: %v", from, doc, want)
		}
	}
}

func TestChangesWithAStoppedServersFileSpareTheRunningOne(t *testing.T) {
	if !testenv.InNetwork(t) {
		return
	}
	const first = "listen: 127.0.0.1:5000\n"
	serveText(t, first)
	second := fileWith(t, "listen: 127.0.0.1:6000\n")
	for _, line := range [][]string{{"offline", "on"}, {"recall", "-y", "--because", "a test", "app@" + content.Sum(nil).String()}} {
		if code, _, errs := says(t.Context(), append(line, "--config", second)...); code == 0 || !strings.Contains(errs, "127.0.0.1:6000") {
			t.Errorf("%q: exit code %d and %q, want an error that names the stopped server", line, code, errs)
		}
	}
	if _, out, _ := says(t.Context(), "offline"); strings.Contains(out, "is on") {
		t.Errorf("the running server was changed: %s", out)
	}
	succeeds(t, "offline", "on", "--config", fileWith(t, first))
	if _, _, errs := says(t.Context(), "reload", "--config", second); strings.Contains(errs, "127.0.0.1:6000") {
		t.Errorf("a reload after a change of listen was not sent: %s", errs)
	}
}
