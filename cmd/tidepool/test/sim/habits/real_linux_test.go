package habits

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var nameservers = []string{"127.0.0.53", "127.0.0.54"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// trial is one client's attempt at a registry of its own, directly or through tidepool.
type trial struct {
	habit     Habit
	client    string
	isProxied bool
	registry  *Registry
	err       error
}

// TestRealClients pulls despite each habit with each client, directly and through tidepool. With TIDEPOOL_RECORD=FILE it writes the direct
// verdicts and the table of all results, in FILE and FILE.table.
func TestRealClients(t *testing.T) {
	testenv.NeedsLong(t)
	if !testenv.InNetwork(t, "iptables", "unshare", "dockerd", "docker", "containerd", "ctr", "skopeo", "crane") {
		return
	}
	internet := startInternet(t)
	var trials []*trial
	var privateHosts []string
	for _, h := range All {
		for _, client := range clientNames {
			for _, isProxied := range []bool{false, true} {
				r := internet.Add(fmt.Sprint("r", len(trials)), origintest.New(), h)
				trials = append(trials, &trial{habit: h, client: client, isProxied: isProxied, registry: r})
				if h.IsPrivate {
					privateHosts = append(privateHosts, r.Host)
				}
			}
		}
	}
	host := newHost(t, internet.CAFile, privateHosts)
	tidepool := startTidepool(t, host, trials)
	clients := host.startClients()
	var all sync.WaitGroup
	// Slow habits mostly wait, so they give up their turn early. Others keep it, or a busy host would make handshakes time out.
	starting := make(chan struct{}, 4)
	for i, x := range trials {
		starting <- struct{}{}
		started := sync.OnceFunc(func() { <-starting })
		if x.habit.IsSlow {
			time.AfterFunc(2*time.Second, started)
		}
		all.Go(func() {
			defer started()
			x.err = x.run(uint64(i), tidepool, host, clients[x.client])
		})
	}
	all.Wait()
	judge(t, trials)
}

func startInternet(t *testing.T) *Internet {
	for _, a := range slices.Concat(DeadAddresses, LiveAddresses) {
		testenv.Arrange(t, "ip", "address", "add", a.String()+"/32", "dev", "lo")
	}
	for _, a := range DeadAddresses {
		testenv.Arrange(t, "iptables", "-A", "INPUT", "-d", a.String(), "-p", "tcp", "--dport", "443", "-j", "DROP")
	}
	plain, err := net.Listen("tcp4", ":80")
	must(t, err)
	secure, err := net.Listen("tcp4", ":443")
	must(t, err)
	internet := NewInternet(t, plain, secure)
	for i, address := range nameservers {
		socket, err := net.ListenPacket("udp", address+":53")
		must(t, err)
		t.Cleanup(func() { _ = socket.Close() })
		go func() {
			for query := make([]byte, 1500); ; {
				n, from, err := socket.ReadFrom(query)
				if err != nil {
					return
				}
				if response, isSilent := internet.AnswerDNS(query[:n]); !isSilent || i > 0 {
					_, _ = socket.WriteTo(response, from)
				}
			}
		}()
	}
	return internet
}

// startTidepool starts a server that knows nothing of the registries but their names and credentials, and returns its address.
func startTidepool(t *testing.T, h *host, trials []*trial) string {
	server := &programtest.Server{Dir: t.TempDir(), Under: h.under, Env: h.env[:1], Config: "upstreams:\n"}
	password := h.write("password", Password)
	for _, x := range trials {
		settings := unless(!x.habit.IsPrivate, fmt.Sprintf("credentials: [{username: %s, password_file: %q}]", User, password))
		server.Config += unless(!x.isProxied, fmt.Sprintf("  %s: {%s}\n", x.registry.Host, settings))
	}
	must(t, server.Start(t.Context()))
	t.Cleanup(func() { _ = server.Stop() })
	return server.Listen
}

func (x *trial) run(number uint64, tidepool string, h *host, pull func(image) error) error {
	publishAndPull := func(seed uint64) error {
		tag := fmt.Sprint("v", seed)
		x.registry.Publish("team/app", tag, seed)
		m := image{name: x.registry.Host + "/team/app:" + tag, isPrivate: x.habit.IsPrivate, scratch: h.path(tag)}
		if x.isProxied {
			m = image{name: tidepool + "/" + m.name, isPlain: true, scratch: m.scratch}
		}
		return pull(m)
	}
	if err := publishAndPull(2 * number); err != nil || x.habit.Later == nil {
		return err
	}
	x.habit.Later(x.registry)
	return publishAndPull(2*number + 1)
}

func judge(t *testing.T, trials []*trial) {
	var record, table strings.Builder
	for _, h := range All {
		pulledBy := map[bool][]string{} // by trial.isProxied
		for _, x := range trials {
			if x.habit.Name == h.Name && x.err == nil {
				pulledBy[x.isProxied] = append(pulledBy[x.isProxied], x.client)
			}
		}
		direct := pulledBy[false]
		fmt.Fprintln(&record, strings.TrimSpace(fmt.Sprintf("%-44s %s", h.Name, strings.Join(direct, " "))))
		fmt.Fprintf(&table, "%-44s %-36s %v\n", h.Name, fmt.Sprint(direct), pulledBy[true])
		for _, x := range trials {
			mustWork := x.habit.Name == h.Name && x.isProxied && IsBinding([]string{x.client}) && slices.Contains(direct, x.client)
			if mustWork && x.err != nil && h.Exception == "" {
				t.Errorf("%s: %s pulls directly, so it must pull through tidepool: %v", h.Name, x.client, x.err)
			}
		}
		if recorded, _ := h.PulledBy(); IsBinding(direct) && !IsBinding(recorded) {
			t.Errorf("%s: %v pull directly, but verdicts.txt has %v: record it again", h.Name, direct, recorded)
		}
		if h.Name == All[0].Name && len(direct) < len(clientNames) {
			t.Errorf("only %v pull from an ordinary registry, so the other verdicts mean nothing", direct)
		}
	}
	t.Logf("habit, clients that pull directly, and through tidepool:\n%s", &table)
	if file := os.Getenv("TIDEPOOL_RECORD"); file != "" {
		must(t, os.WriteFile(file, []byte(record.String()), 0o644))
		must(t, os.WriteFile(file+".table", []byte(table.String()), 0o644))
	}
}
