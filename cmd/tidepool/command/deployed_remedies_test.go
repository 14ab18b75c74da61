package command

import (
	"context"
	"crypto"
	"crypto/tls"
	"encoding/pem"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// remedyCase causes a problem at a site whose first member reports it.
type remedyCase struct {
	members int // 0: one server
	// cause returns what removes the cause, or nil if the command does that. The repair is repeated until it shows.
	cause     func(s *troubledSite) (repair func())
	configure func(m *deployed.Instance) // optional
	shows     string                     // a regular expression for the command's output
	isLong    bool
	lingers   bool // it is a report about the past, whose end alarmsim checks in virtual time
}

const troubledImage = "docker.io/library/app:1"

var remedyCases = map[health.Kind]remedyCase{
	health.CertificateExpired:  {cause: certificateValidFor(-time.Minute), shows: `CA .* kept.*new, expires .* for tidepool.corp, apps.*127.0.0.1`},
	health.CertificateExpiring: {cause: certificateValidFor(10 * time.Minute), shows: `CA .* kept.*new, expires`}, // and backdated by an hour
	health.DiskFailed:          {cause: breakDisk(0), shows: `ERROR +disk.*read-only file system`},
	health.ClusterDegraded:     {members: 2, cause: breakDisk(1), shows: `m1 stores nothing new.*read-only file system`},
	health.PushesDegraded: {members: 2, isLong: true, shows: `m1 .* 4.0 MiB.*replicas`, cause: func(s *troubledSite) func() {
		other := s.Members[1]
		s.Stop(other)
		s.turn = -1 // the push goes to the first member
		s.push("apps.corp/app:1", 2, origintest.Layer{Size: 5 << 20, Form: origintest.Raw})
		small, err := config.Load(config.Inputs{File: other.File})
		s.Must(err)
		s.Must(small.Disk.UnmarshalText([]byte("4MiB")))
		other.Server, err = server.Start(s.T.Context(), small.Config, zap.NewNop(), other.Environment) // It is not ready without the replica.
		s.Must(err)
		return sync.OnceFunc(func() {
			s.Stop(other)
			s.Start(other)
		})
	}},
	health.MemberLost: {members: 3, shows: `m0 .*m1 `, cause: func(s *troubledSite) func() {
		s.push("apps.corp/app:1", 2)
		return killLastMember(s)
	}},
	health.MemberGone: {members: 3, cause: killLastMember, shows: `m0 .*m1 `, configure: deployed.TurnOffPushes},
	health.MemberState: {members: 2, shows: `m1 .*offline: all`, cause: func(s *troubledSite) func() {
		setOffline := func(isOffline bool) {
			s.Members[1].Settings["offline"] = isOffline
			s.Reload(s.Members[1])
		}
		setOffline(true)
		return func() { setOffline(false) }
	}},
	health.UpstreamDown: {cause: breakHub, shows: `docker.io is down.*503`},
	health.RequestsFailed: {lingers: true, shows: `library/app.*503`, cause: func(s *troubledSite) func() {
		repair := breakHub(s)
		s.await("the pull to work again", func() bool {
			repair()
			return s.problem(health.UpstreamDown) == nil
		})
		return nil
	}},
	health.EndpointDown: {shows: `Some endpoints of docker.io are down.*refused`, cause: func(s *troubledSite) func() {
		hub := s.Members[0].Settings.In("upstreams", deployed.Hub)
		working := hub["endpoints"]
		hub["endpoints"] = []any{origintest.Dead(s.T), working}
		s.Reload(s.Members[0])
		s.pullApp()
		hub["endpoints"] = working
		return func() { s.Reload(s.Members[0]) }
	}},
	health.UpstreamSlow: {isLong: true, shows: `docker.io is slow`, cause: func(s *troubledSite) func() {
		rule := s.Hub.When(origintest.Repo("library/app")).Hang()
		req, err := http.NewRequest(http.MethodGet, "https://"+deployed.Name+"/v2/library/app/manifests/1", nil)
		s.Must(err)
		pulled := make(chan struct{})
		go func() {
			defer close(pulled)
			s.Send("127.0.0.1", s.Members[0], req)
		}()
		return func() {
			rule.Release()
			<-pulled
		}
	}},
	health.CredentialsRejected: {shows: `ERROR +upstream .*rejects the credentials of "?site`, cause: func(s *troubledSite) func() {
		password := s.read(filepath.Join(s.Dir, "hub-password"))
		s.SecretFile("hub-password", "mistyped")
		s.pullApp()
		return func() { s.SecretFile("hub-password", string(password)) } // no pull is needed
	}},
	health.CredentialsUnavailable: {shows: `credentials for docker.io are unavailable.*hub-password is empty`, cause: func(s *troubledSite) func() {
		password := s.read(filepath.Join(s.Dir, "hub-password"))
		s.SecretFile("hub-password", "")
		s.pullApp()
		return func() {
			s.SecretFile("hub-password", string(password))
			s.pullApp()
		}
	}},
	health.ConfigRejected: {shows: `disc`, cause: func(s *troubledSite) func() {
		m := s.Members[0]
		s.Must(os.WriteFile(m.File, []byte(strings.Replace(string(s.read(m.File)), `"disk"`, `"disc"`, 1)), 0o600))
		_, _, _ = m.Environment.Reload(s.T.Context()) // The status reports the error.
		return func() { s.Reload(m) }
	}},
	health.LastCopyNeeded: {configure: onDelete("follow"), cause: deleteListedImage, shows: `0 failed`},
	health.LastCopy:       {configure: onDelete("keep"), cause: deleteListedImage, shows: `0 failed`},
	health.ImageBlocked: {shows: `recalled.*CVE-1`, cause: func(s *troubledSite) func() {
		digest := s.listAndPull()
		s.run("recall", troubledImage, "--because", "CVE-1", "--yes")
		return func() { s.run("recall", "--undo", "app@"+digest, "--yes") }
	}},
	health.RecallIncomplete: {shows: `blocked, because it contains that platform.*app:2 now fail`, cause: func(s *troubledSite) func() {
		image := s.Hub.PutImage("library/app", "2", origintest.Spec{Platforms: []string{"linux/amd64", "linux/arm64"}, Seed: 7})
		s.run("recall", "app@"+image.Variants[1].Manifest.Digest.String(), "--because", "CVE-1", "--yes")
		s.pull(s.Members[0], "docker.io/library/app:2")
		return nil
	}},
	health.ImageRejected: {shows: `sha256:\w+: blocked`, cause: func(s *troubledSite) func() {
		s.order(http.MethodPost, "/api/v1/scan", map[string]string{"image": "app@" + s.pullApp(), "state": "rejected", "because": "CVE-1"})
		return nil
	}, configure: func(m *deployed.Instance) {
		m.Settings.In("admit")["rules"] = []deployed.Settings{{"on": deployed.Hub + "/**", "age": "3d", "if_none": "serve"}}
	}},
}

func TestEveryKindWithACommandHasARemedyCase(t *testing.T) {
	for _, d := range health.Definitions {
		if _, hasCase := remedyCases[d.Kind]; hasCase != (d.Command != "") {
			t.Errorf("%s has the command %q: want a case in remedyCases exactly if there is a command", d.Kind, d.Command)
		}
	}
}

// TestCommandsOfProblemsRunAsPrinted types each problem's command on the server's host. The command either resolves the problem, or shows a
// cause whose removal does.
func TestCommandsOfProblemsRunAsPrinted(t *testing.T) {
	testenv.Extended(t)
	if _, err := exec.LookPath("script"); err != nil {
		testenv.Lacks(t, "script is needed for a terminal: %v", err)
	}
	for kind, c := range remedyCases {
		t.Run(string(kind), func(t *testing.T) {
			if c.isLong {
				testenv.NeedsLong(t)
			}
			t.Parallel()
			s := newTroubledSite(t, c)
			repair := c.cause(s)
			var p *health.Problem
			s.await(string(kind), func() bool {
				p = s.problem(kind)
				return p != nil
			})
			out, err := s.typeOnTerminal(strings.Replace(p.Command, "REASON", "CVE-1", 1))
			if !regexp.MustCompile("(?s)"+c.shows).MatchString(out) || repair == nil && err != nil {
				t.Fatalf("%s: got %v and this output, want %s:\n%s", p.Command, err, c.shows, out)
			}
			s.await("the end of "+string(kind), func() bool {
				if repair != nil {
					repair()
				}
				isCritical := func(p health.Problem) bool { return p.Level == health.Critical }
				return c.lingers || s.problem(kind) == nil && !slices.ContainsFunc(s.problems, isCritical)
			})
		})
	}
}

type troubledSite struct {
	*operatedSite
	disks    []*deployed.BreakableDisk
	problems []health.Problem // as last seen
}

func newTroubledSite(t *testing.T, c remedyCase) *troubledSite {
	s := &troubledSite{operatedSite: configureOperatedSite(t, max(1, c.members))}
	for _, m := range s.Members {
		disk := new(deployed.BreakableDisk)
		m.Environment.FS = disk
		m.Settings["drain"] = "1s"
		s.disks = append(s.disks, disk)
		if c.configure != nil {
			c.configure(m)
		}
	}
	s.start()
	s.Hub.PutImage("library/app", "1", origintest.Spec{Seed: 1})
	return s
}

// problem returns the first member's problem of a kind, or nil.
func (s *troubledSite) problem(kind health.Kind) *health.Problem {
	var status health.Status
	_, err := s.Admin(s.Members[0]).Call(s.T.Context(), http.MethodGet, "/api/v1/status", nil, &status)
	s.Must(err)
	s.problems = status.Problems
	if i := slices.IndexFunc(s.problems, func(p health.Problem) bool { return health.Kind(p.Kind) == kind }); i >= 0 {
		return &s.problems[i]
	}
	return nil
}

func (s *troubledSite) await(what string, isDone func() bool) {
	s.T.Helper()
	limit := time.After(90 * time.Second)
	for !isDone() {
		select {
		case <-limit:
			s.T.Fatalf("waited in vain for %s; the problems are %+v", what, s.problems)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// typeOnTerminal runs a line on the first member's host, and confirms any question.
func (s *troubledSite) typeOnTerminal(line string) (string, error) {
	cmd := exec.CommandContext(s.T.Context(), "script", "-qec", "stty cols 1000; "+line, os.DevNull)
	cmd.Env = append(os.Environ(), "TIDEPOOL_CONFIG="+s.Members[0].File, "HOME="+s.T.TempDir(), "NO_COLOR=1")
	cmd.Stdin = strings.NewReader("y\n")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *troubledSite) order(method, path string, request any) {
	s.T.Helper()
	_, err := s.Admin(s.Members[0]).Call(s.T.Context(), method, path, request, new(any))
	s.Must(err)
}

func (s *troubledSite) read(file string) []byte {
	text, err := os.ReadFile(file)
	s.Must(err)
	return text
}

func (s *troubledSite) pullApp() (digest string) { return s.pull(s.Members[0], troubledImage) }

func (s *troubledSite) listAndPull() (digest string) {
	s.order(http.MethodPut, "/api/v1/lists/prod", map[string]any{"images": []string{troubledImage}})
	return s.pullApp()
}

func certificateValidFor(validity time.Duration) func(*troubledSite) func() {
	return func(s *troubledSite) func() {
		c := s.Certificate
		ca, err := access.NewAuthority(s.read(c.Authority.Cert), s.read(c.Authority.Key))
		s.Must(err)
		pair, err := tls.LoadX509KeyPair(c.Server.Cert, c.Server.Key)
		s.Must(err)
		signed, err := ca.SignKey(pair.PrivateKey.(crypto.Signer), c.Hosts, validity)
		s.Must(err)
		s.Must(os.WriteFile(c.Server.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed.Certificate[0]}), 0o600))
		return nil
	}
}

func breakDisk(member int) func(*troubledSite) func() {
	return func(s *troubledSite) func() {
		s.disks[member].Fail(syscall.EROFS)
		seed := uint64(10)
		s.await("a write to fail", func() bool { // Another member may own all of an image.
			seed++
			s.Hub.PutImage("library/new", "1", origintest.Spec{Seed: seed})
			s.run("refresh", "new:1")
			s.pull(s.nextMember(), "docker.io/library/new:1")
			return s.Members[member].Hook.Host.Store.Health() != nil
		})
		return func() { s.disks[member].Fail(0) }
	}
}

func breakHub(s *troubledSite) func() {
	s.Hub.When().Status(http.StatusServiceUnavailable)
	s.pullApp()
	return func() {
		s.Hub.Heal()
		s.pullApp()
	}
}

// killLastMember ends a member without letting it tell the others.
func killLastMember(s *troubledSite) func() {
	m := s.Members[len(s.Members)-1]
	ended, cancel := context.WithCancel(s.T.Context())
	cancel()
	_ = m.Hook.Host.Cluster.Gossip.Close() // Neither is expected to end cleanly.
	_ = m.Server.Stop(ended)
	m.Server = nil
	return nil
}

func onDelete(action string) func(*deployed.Instance) {
	return func(m *deployed.Instance) {
		m.Settings["tags"] = []deployed.Settings{{"fresh": "never", "on_delete": action}}
	}
}

func deleteListedImage(s *troubledSite) func() {
	s.listAndPull()
	s.Hub.Untag("library/app", "1")
	s.pullApp()
	return nil
}
