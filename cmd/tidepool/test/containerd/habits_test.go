package containerd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	"github.com/containerd/containerd/v2/plugins/content/local"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/plain"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// unsupported lists the habits that containerd rejects, as the version in the recorded verdicts does.
var unsupported = []string{"token-redirects-to-another-path", "expiry-as-a-string"}

// TestHabitsThatContainerdCopesWith pulls from a registry with each habit, directly and through a single server, in virtual time. If a
// new version of containerd changes a direct result, update the model of it in package pullsim, which also covers clusters and chains.
func TestHabitsThatContainerdCopesWith(t *testing.T) {
	for _, h := range habits.All {
		if h.Exception != "" { // package pullsim checks that these fail on purpose
			continue
		}
		worksDirectly := !h.ExceedsHeaderTimeout && !slices.Contains(unsupported, h.Name)
		t.Run(h.Name+"/directly", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, h)
				if err := b.pullDespiteHabit(t, b.directHost(t)); (err == nil) != worksDirectly {
					t.Errorf("got the error %v, want success to be %t", err, worksDirectly)
				}
			})
		})
		if worksDirectly {
			t.Run(h.Name+"/through tidepool", func(t *testing.T) { pullsThroughTidepool(t, h) })
		}
	}
}

// Each 408 comes after 25 seconds, and containerd makes five attempts.
func TestContainerdWaitsTwoMinutesThroughTidepool(t *testing.T) {
	pullsThroughTidepool(t, habits.Habit{Apply: func(r *habits.Registry) { r.When(origintest.Blob).Delay(2 * time.Minute) }})
}

func pullsThroughTidepool(t *testing.T, h habits.Habit) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, h)
		if err := b.pullDespiteHabit(t, b.startTidepool(t)); err != nil {
			t.Errorf("want the pull to work: %v", err)
		}
	})
}

// bench is a registry with one habit, on a network in memory.
type bench struct {
	habit    habits.Habit
	network  *origintest.Net
	internet habits.Memory
	registry *habits.Registry
}

func newBench(t *testing.T, h habits.Habit) *bench {
	t.Cleanup(func() { time.Sleep(10 * time.Second) }) // TLS connections take a moment to close
	b := &bench{habit: h, network: new(origintest.Net)}
	b.internet = habits.InMemory(t, b.network)
	b.registry = b.internet.Add("hub", origintest.New(), h)
	return b
}

// newHost returns a host that containerd reaches with its default transport, and so with its own timeouts.
func newHost(t *testing.T, scheme, name string, dial origintest.DialFunc, trust *tls.Config) docker.RegistryHost {
	transport := docker.DefaultHTTPTransport(trust)
	transport.Proxy = nil
	transport.DialContext = dial
	t.Cleanup(transport.CloseIdleConnections)
	return docker.RegistryHost{
		Client: &http.Client{Transport: transport}, Scheme: scheme, Host: name, Path: "/v2",
		Capabilities: docker.HostCapabilityPull | docker.HostCapabilityResolve,
	}
}

// directHost returns a function that makes the registry's host for one pull. It dials without DNS, which only makes direct pulls easier.
func (b *bench) directHost(t *testing.T) func() docker.RegistryHost {
	ca, err := os.ReadFile(b.internet.CAFile)
	must(t, err)
	trust := &tls.Config{RootCAs: x509.NewCertPool()}
	trust.RootCAs.AppendCertsFromPEM(ca)
	credentials := func(host string) (user, password string, err error) {
		if b.habit.IsPrivate && host == b.registry.Host {
			return habits.User, habits.Password, nil
		}
		return "", "", nil
	}
	return func() docker.RegistryHost {
		host := newHost(t, "https", b.registry.Host, b.internet.Dial, trust)
		host.Authorizer = docker.NewDockerAuthorizer(docker.WithAuthClient(host.Client), docker.WithAuthCreds(credentials))
		return host
	}
}

// startTidepool starts a server with default settings, and returns a function that makes its host for one pull.
func (b *bench) startTidepool(t *testing.T) func() docker.RegistryHost {
	conf := upstream.Config{Name: b.registry.Host, Endpoints: []string{"https://" + b.registry.Host}, CAFile: b.internet.CAFile}
	if b.habit.IsPrivate {
		conf.Credentials = []upstream.Credential{{Username: habits.User, Password: habits.Password}}
	}
	registries, err := upstream.New([]upstream.Config{conf}, upstream.Options{Dial: b.internet.Dial, Resolver: b.internet.Resolver()})
	must(t, err)
	store, err := cache.New(context.Background(), registries, cache.Options{Dir: t.TempDir(), Disk: 1 << 20, ScrubRate: -1})
	must(t, err)
	names := proxy.Names{Upstreams: map[string]proxy.Upstream{conf.Name: {}}}
	server := proxy.Server(&proxy.Handler{Store: store, Names: names, Hold: 10 * time.Second}, nil)
	front := plain.New(server)
	l, err := b.network.Listen("tidepool:80")
	must(t, err)
	go func() { _ = server.Serve(front.Listener(l)) }() // runs until it is closed
	t.Cleanup(func() { must(t, errors.Join(front.Close(), store.Close(), registries.Close())) })
	return func() docker.RegistryHost { return newHost(t, "http", "tidepool", b.network.DialContext, nil) }
}

// pullDespiteHabit pulls as often as the habit needs. Like containerd, it makes new connections for each pull.
func (b *bench) pullDespiteHabit(t *testing.T, host func() docker.RegistryHost) error {
	if err := b.pullNewImage(t, host(), 1); err != nil || b.habit.Later == nil {
		return err
	}
	b.habit.Later(b.registry)
	return b.pullNewImage(t, host(), 2)
}

func (b *bench) pullNewImage(t *testing.T, host docker.RegistryHost, seed uint64) error {
	tag := fmt.Sprint("v", seed)
	img := b.registry.Publish("team/app", tag, seed)
	store, err := local.NewStore(t.TempDir())
	must(t, err)
	hosts := func(string) ([]docker.RegistryHost, error) { return []docker.RegistryHost{host}, nil }
	top, err := pullInto(t.Context(), store, docker.NewResolver(docker.ResolverOptions{Hosts: hosts}), b.registry.Host+"/team/app:"+tag)
	if err == nil && top.Digest.String() != img.Top.Digest.String() {
		return fmt.Errorf("got %s, want %s", top.Digest, img.Top.Digest)
	}
	return err
}
