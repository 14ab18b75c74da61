package command

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const simDay = 24 * time.Hour

// calendar is a clock that tests move by days. In between it crawls, so that nothing expires because the machine is busy.
type calendar struct {
	began   time.Time
	skipped atomic.Int64
}

// newCalendar returns one that begins in the past: members of a cluster date their messages by the real clock.
func newCalendar() *calendar {
	c := &calendar{began: time.Now()}
	c.skip(-1500 * simDay)
	return c
}

func (c *calendar) now() time.Time {
	return c.began.Add(time.Since(c.began)/100 + time.Duration(c.skipped.Load()))
}

func (c *calendar) skip(d time.Duration) { c.skipped.Add(int64(d)) }

// offBy returns a clock that is wrong by a constant.
func (c *calendar) offBy(d time.Duration) func() time.Time {
	return func() time.Time { return c.now().Add(d) }
}

// commandAt runs a command line on a host with this clock. It returns the exit code and all that was printed.
func commandAt(ctx context.Context, now func() time.Time, line ...string) (code int, output string) {
	var out bytes.Buffer
	root := rootCmd()
	root.SetArgs(line)
	root.SetOut(&out)
	root.SetErr(&out)
	if err := root.ExecuteContext(context.WithValue(ctx, transfer.ClockKey{}, now)); err != nil {
		return codeOf(err), out.String() + err.Error() + "\n"
	}
	return 0, out.String()
}

// simSite is one server or a cluster on loopback, with a clock of its own.
type simSite struct {
	t       *testing.T
	now     func() time.Time
	members []*server.Server
	dirs    []string
	client  *http.Client
}

// offlineSite is the configuration of a site. With this value of untagged, its clean-up runs every second.
const offlineSite = "offline: true\naccess: {open: true}\npush: {untagged: 24s, replaced: 30d}\n"

// startSite starts servers with a configuration file. Their docker.io is at hub.
func startSite(t *testing.T, now func() time.Time, members int, disk, hub, file string) *simSite {
	t.Helper()
	s := &simSite{t: t, now: now, client: &http.Client{Transport: &http.Transport{}}}
	secret := filepath.Join(t.TempDir(), "secret")
	s.must(os.WriteFile(secret, []byte("a secret of this test, of more than 16 bytes\n"), 0o600))
	var gossip []string
	for n := range members {
		s.dirs = append(s.dirs, t.TempDir())
		flags := map[string][]string{"listen": {"127.0.0.1:0"}, "admin": {"127.0.0.1:0"}, "data": {s.dirs[n]}, "disk": {disk}, "drain": {"0s"},
			"upstream": {"docker.io=" + hub}}
		if members > 1 {
			at, err := origintest.FreeAddress()
			s.must(err)
			flags["cluster-bind"], flags["cluster-secret-file"], flags["cluster-name"] = []string{at}, []string{secret}, []string{fmt.Sprint("m", n)}
			if n > 0 {
				flags["join"] = gossip
			}
			gossip = append(gossip, at)
		}
		loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader("scrub: off\n" + file), Flags: flags})
		s.must(err)
		member, err := server.Start(t.Context(), loaded.Config, zap.NewNop(), server.Environment{Build: cli.Build(), Now: now, Timing: deployed.Patient})
		s.must(err)
		s.members = append(s.members, member)
	}
	t.Cleanup(s.stop)
	for _, m := range s.members {
		s.await("all members", func() bool {
			_, about := s.request(http.MethodGet, "http://"+m.Addr.String()+about.AboutPath, nil)
			return bytes.Count(about, []byte(`","`)) >= members-1
		})
	}
	return s
}

func (s *simSite) stop() {
	s.client.CloseIdleConnections()
	for _, m := range s.members {
		s.must(m.Stop(context.WithoutCancel(s.t.Context())))
	}
	s.members = nil
}

func (s *simSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *simSite) await(what string, done func() bool) {
	s.t.Helper()
	eventually(s.t, what, done)
}

// flags makes a command take a member for this host's tidepool.
func (s *simSite) flags(member int) []string {
	m := s.members[member%len(s.members)]
	return []string{"--listen", m.Addr.String(), "--admin", m.AdminAddr.String()}
}

func (s *simSite) request(method, url string, body []byte, header ...string) (status int, answer []byte) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, url, bytes.NewReader(body))
	s.must(err)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := s.client.Do(req)
	s.must(err)
	defer res.Body.Close()
	answer, err = io.ReadAll(res.Body)
	s.must(err)
	return res.StatusCode, answer
}

// get pulls a manifest, a blob or a list from the last member; nil: it is not served.
func (s *simSite) get(repo, kind, name string) []byte {
	s.t.Helper()
	status, body := s.request(http.MethodGet, fmt.Sprintf("http://%s/v2/%s/%s/%s", s.members[len(s.members)-1].Addr, repo, kind, name), nil)
	if status != http.StatusOK {
		return nil
	}
	return body
}

// pulls reports whether a manifest and all its blobs are served, and returns the manifest.
func (s *simSite) pulls(repo, name string) (m content.Manifest, ok bool) {
	m, err := content.ReadManifest(s.get(repo, "manifests", name))
	for _, blob := range m.AllBlobs() {
		if !blob.Digest.Names(s.get(repo, "blobs", blob.DigestText)) {
			return m, false
		}
	}
	return m, err == nil
}

// files returns the names of all files in the members' stores. That of a blob ends with its digest.
func (s *simSite) files() string {
	var names strings.Builder
	for _, dir := range s.dirs {
		_ = filepath.WalkDir(filepath.Join(dir, "store", "blobs"), func(path string, _ fs.DirEntry, _ error) error {
			names.WriteString(filepath.Base(path) + "\n")
			return nil
		})
	}
	return names.String()
}

// pins returns the files that say which content the members never evict.
func (s *simSite) pins() string {
	var all strings.Builder
	for _, dir := range s.dirs {
		files, _ := filepath.Glob(filepath.Join(dir, "store", "pins", "*.json"))
		for _, file := range files {
			text, _ := os.ReadFile(file) // it may just have been deleted
			all.Write(text)
		}
	}
	return all.String()
}

// awaitCleanUp lets some days pass, and returns when the site has deleted what has expired: then a blob that nothing uses is gone too.
func (s *simSite) awaitCleanUp(c *calendar) {
	s.t.Helper()
	orphan := []byte(rand.Text())
	d := content.Sum(orphan)
	url := fmt.Sprintf("http://%s/v2/docker.io/library/orphan/blobs/uploads/?digest=%s", s.members[0].Addr, d)
	if status, answer := s.request(http.MethodPost, url, orphan); status != http.StatusCreated {
		s.t.Fatalf("the upload of a blob: %d %s", status, answer)
	}
	for range 2 { // to a server, the calendar's skips are jumps of its clock, which it trusts only after three days
		for _, m := range s.members {
			s.request(http.MethodGet, fmt.Sprintf("http://%s/healthz", m.AdminAddr), nil) // it reads the clock
		}
		c.skip(37 * time.Hour)
	}
	s.await("the clean-up", func() bool { return !strings.Contains(s.files(), d.Hex()[8:]) })
}
