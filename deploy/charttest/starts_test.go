package charttest

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// What has kept tidepool from starting, or from working once it had, where the chart was installed.

// TestDirectoryOfTheNode has the store fit a disk of any size, and the kubelet know of it.
func TestDirectoryOfTheNode(t *testing.T) {
	for what, set := range map[string]string{
		"nothing is said":                  "kind: DaemonSet",
		"the size is that of another disk": "kind: DaemonSet\npersistence: {size: 900000Ti}",
		"a limit is that of another disk":  "kind: DaemonSet\nresources: {limits: {ephemeral-storage: 900000Ti}}",
		"a StatefulSet without volumes":    "persistence: {enabled: false, size: 900000Ti}",
		"a directory that outlives pods":   "kind: DaemonSet\npersistence: {hostPath: /var/cache/tidepool, size: 900000Ti}",
	} {
		t.Run(what, func(t *testing.T) {
			all := rendered(t, set)
			p := podsOf(t, all)
			if c := load(t, all, p); !strings.HasPrefix(c.Disk.String(), "50% of free") {
				t.Errorf("the store may have %v", c.Disk)
			}
			own := slices.ContainsFunc(p.template.Spec.Volumes, func(v core.Volume) bool { return v.EmptyDir != nil })
			if _, asked := p.container().Resources.Requests[core.ResourceEphemeralStorage]; asked != own {
				t.Errorf("the directory goes with the pod: %t; asked for is %v", own, p.container().Resources.Requests)
			}
		})
	}
}

// TestEgress has the policy let tidepool out to what its configuration names.
func TestEgress(t *testing.T) {
	const google = "169.254.169.254"
	for what, c := range map[string]struct {
		set  string
		open []string // to an address of the internet, or to one that is named
		shut []string
	}{
		"by default":             {"", []string{"443"}, []string{"80", "5000", google + ":80"}},
		"endpoints":              {`config: {upstreams: {r.corp: {endpoints: ["https://r1.corp:8443", "http://r2.corp"]}}}`, []string{"443", "8443", "80"}, []string{"5000"}},
		"one endpoint":           {`config: {upstreams: {r.corp: {endpoints: "http://r1.corp:5000/path"}}}`, []string{"5000"}, []string{"80"}},
		"an upstream's own name": {`config: {upstreams: {"r.corp:5000": }}`, []string{"5000"}, nil},
		"by IPv6":                {`config: {upstreams: {r.corp: {endpoints: ["http://[2001:db8::1]:5000"]}}}`, []string{"5000"}, nil},
		"token servers":          {`config: {upstreams: {r.corp: {realm: "auth.corp:8444"}}}`, []string{"8444"}, nil},
		"redirects":              {`config: {upstreams: {r.corp: {redirect_hosts: ["minio.corp:9000", 10.1.0.0/16]}}}`, []string{"9000", "10.1.2.3:1234"}, []string{"1234"}},
		"keys":                   {`config: {access: {issuers: {a: {issuer: "https://a", keys_url: "https://oidc.corp:8445/jwks"}}}}`, []string{"8445"}, nil},
		"a proxy":                {`extraEnv: [{name: HTTPS_PROXY, value: "http://user:word@proxy.corp:3128"}]`, []string{"3128"}, nil},
		"a proxy, briefly":       {`extraEnv: [{name: https_proxy, value: "proxy.corp:3128"}, {name: NO_PROXY, value: "a:1"}]`, []string{"3128"}, []string{"1"}},
		"an upstream's proxy": {`config: {upstreams: {r.corp: {proxy: "a:b/c@proxy.corp:3129"}, s.corp: {proxy: off}}}`,
			[]string{"3129"}, []string{"80"}},
		"its variable":    {`extraEnv: [{name: TIDEPOOL_PROXY_GHCR_IO, value: "socks5://proxy.corp"}]`, []string{"1080"}, []string{"80"}},
		"a variable":      {`extraEnv: [{name: TIDEPOOL_UPSTREAM, value: "r.corp=http://r.corp:5000,s.corp=https://s.corp:5002"}]`, []string{"5000", "5002"}, nil},
		"any upstream":    {`config: {any_upstream: true}`, []string{"443", "5000"}, nil},
		"Amazon":          {`config: {upstreams: {r.corp: {credentials: [{aws: {}}]}}, access: {pull_private: anyone}}`, []string{google + ":80", "169.254.170.23:80", "[fd00:ec2::23]:80"}, []string{"80"}},
		"Google":          {`config: {upstreams: {r.corp: {credentials: [{google: {}}]}}, access: {pull_private: anyone}}`, []string{google + ":80", "169.254.169.252:988"}, []string{"988"}},
		"Azure":           {`config: {upstreams: {r.corp: {credentials: [{azure: {authority: "https://login.corp:8446"}}]}}, access: {pull_private: anyone}}`, []string{google + ":80", "8446"}, nil},
		"a bucket":        {`config: {upstreams: {r.corp: {type: hosted}}, bucket: {url: "s3://a", endpoint: "https://s3.corp:9000", access_key: a, secret_key_file: b}}`, []string{"9000"}, []string{google + ":80"}},
		"Amazon's bucket": {`config: {upstreams: {r.corp: {type: hosted}}, bucket: {url: "s3://a", region: b, aws: {}}}`, []string{"443", google + ":80"}, nil},
		"traces":          {`config: {traces: {url: "http://collector.corp:4318/v1/traces"}}`, []string{"4318"}, []string{"80"}},
		"webhooks":        {`config: {webhooks: [{url: "https://a.corp:8447/hook"}, {url: "http://b.corp"}]}`, []string{"8447", "80"}, nil},
		"by hand alone":   {"config: {upstreams: {r.corp: {endpoints: ['http://r1.corp:5000']}}}\nnetworkPolicy: {egressPorts: []}", nil, []string{"443", "5000"}},
	} {
		t.Run(what, func(t *testing.T) {
			rules := only[*networking.NetworkPolicy](rendered(t, c.set))[0].Spec.Egress
			for _, to := range c.open {
				if !lets(t, rules, to) {
					t.Errorf("it does not let tidepool out to %s", to)
				}
			}
			for _, to := range c.shut {
				if lets(t, rules, to) {
					t.Errorf("it lets tidepool out to %s", to)
				}
			}
		})
	}
	inside := only[*networking.NetworkPolicy](rendered(t, `config: {upstreams: {r.corp: {endpoints: "http://harbor.images.svc:80"}}}`))[0].Spec.Egress
	if !slices.ContainsFunc(inside, func(r networking.NetworkPolicyEgressRule) bool {
		return len(r.To) == 1 && r.To[0].NamespaceSelector != nil && r.To[0].NamespaceSelector.MatchLabels["kubernetes.io/metadata.name"] == "images" && r.Ports[0].Port == nil
	}) {
		t.Errorf("the pods behind a Service may have any port: %+v", inside)
	}
}

// TestUnknownProxy has a person told of a port that the policy cannot know.
func TestUnknownProxy(t *testing.T) {
	for set, told := range map[string]bool{
		"extraEnv: [{name: HTTPS_PROXY, valueFrom: {secretKeyRef: {name: proxy, key: url}}}]": true,
		"extraEnv: [{name: HTTPS_PROXY, value: 'http://proxy.corp:3128'}]":                    false,
	} {
		texts, err := render(t, set)
		must(t, err)
		if notes := texts["tidepool/templates/NOTES.txt"]; strings.Contains(notes, "add it to networkPolicy.egressPorts") != told {
			t.Errorf("%s:\n%s", set, notes)
		}
	}
}

// lets reports whether some rules let TCP out to a port, of any address or of the one before it.
func lets(t *testing.T, rules []networking.NetworkPolicyEgressRule, to string) bool {
	t.Helper()
	at, err := netip.ParseAddrPort(to)
	if err != nil {
		at, err = netip.ParseAddrPort("203.0.113.1:" + to)
		must(t, err)
	}
	return slices.ContainsFunc(rules, func(r networking.NetworkPolicyEgressRule) bool {
		port := slices.ContainsFunc(r.Ports, func(p networking.NetworkPolicyPort) bool {
			return *p.Protocol == core.ProtocolTCP && (p.Port == nil || p.Port.IntValue() == int(at.Port()))
		})
		return port && (len(r.To) == 0 || slices.ContainsFunc(r.To, func(p networking.NetworkPolicyPeer) bool {
			return p.IPBlock != nil && netip.MustParsePrefix(p.IPBlock.CIDR).Contains(at.Addr())
		}))
	})
}

// TestHiddenClients has connections capped only where clients' addresses can be told apart.
func TestHiddenClients(t *testing.T) {
	for set, want := range map[string]int{
		"": 512, "service: {type: NodePort}": 0, "service: {type: LoadBalancer}": 0,
		"service: {type: LoadBalancer, externalTrafficPolicy: Cluster}":  0,
		"service: {type: LoadBalancer, externalTrafficPolicy: Local}":    512,
		"service: {type: NodePort}\nconfig: {connections_per_client: 7}": 7,
	} {
		all := rendered(t, set)
		if c := load(t, all, podsOf(t, all)); c.Connections != want {
			t.Errorf("%q: an address may have %d connections, want %d", set, c.Connections, want)
		}
	}
}

// TestLabelOfRelease has the cluster of each release keep to itself, whatever its secret is.
func TestLabelOfRelease(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range []common.ReleaseOptions{{Name: "pool", Namespace: "a"}, {Name: "pool", Namespace: "b"}, {Name: "other", Namespace: "a"}} {
		c, err := loader.Load(dir)
		must(t, err)
		v, err := util.ToRenderValues(c, values(t, "cluster: {existingSecret: shared}"), r, nil)
		must(t, err)
		texts, err := withCluster(t)(c, v)
		must(t, err)
		env := variables(t, podsOf(t, objects(t, texts)).container())
		i := slices.IndexFunc(env, func(v string) bool { return strings.HasPrefix(v, "TIDEPOOL_CLUSTER_LABEL=") })
		if i < 0 || seen[env[i]] {
			t.Fatalf("%s in %s has %v, others %v", r.Name, r.Namespace, env, slices.Collect(maps.Keys(seen)))
		}
		seen[env[i]] = true
	}
	all := rendered(t, "cluster: {label: east}")
	if env := variables(t, podsOf(t, all).container()); !slices.Contains(env, "TIDEPOOL_CLUSTER_LABEL=east") {
		t.Errorf("one's own label is not among %v", env)
	}
}

// TestNodes has each kind of node configured, and each registry of the configuration be pulled by way of
// tidepool there.
func TestNodes(t *testing.T) {
	const others = `server = "https://registry.corp"` + "\n" + `[host."http://127.0.0.1:30020"]` + "\n"
	for what, c := range map[string]struct {
		set, node string
		files     map[string]string // that are there
		leads     string
	}{
		"Spegel's or Ansible's files": {`config: {upstreams: {registry.corp: }}`, "10.0.0.1",
			map[string]string{"_default": others, "registry.corp": others, "docker.io": "# by hand\n"}, "http://127.0.0.1:5000"},
		"IPv6 alone":        {`hostPort: {hostIP: ""}`, "2001:db8::7", nil, "http://[2001:db8::7]:5000"},
		"an IPv6 address":   {`hostPort: {hostIP: "2001:db8::8"}`, "2001:db8::7", nil, "http://[2001:db8::8]:5000"},
		"only one's own":    {`config: {well_known: false, default_upstream: registry.corp, upstreams: {registry.corp: }}`, "10.0.0.1", nil, "http://127.0.0.1:5000"},
		"by another name":   {`config: {aliases: [{from: "k8s.gcr.io/**", to: "registry.k8s.io/**"}]}`, "10.0.0.1", nil, "http://127.0.0.1:5000"},
		"by a variable":     {`extraEnv: [{name: TIDEPOOL_UPSTREAM, value: "a.corp=https://a,b.corp=https://b"}]`, "10.0.0.1", nil, "http://127.0.0.1:5000"},
		"a virtual one too": {`config: {default_upstream: all, upstreams: {all: {type: virtual, of: [docker.io]}}}`, "10.0.0.1", nil, "http://127.0.0.1:5000"},
	} {
		t.Run(what, func(t *testing.T) {
			all := rendered(t, "kind: DaemonSet\n"+c.set)
			p := podsOf(t, all)
			root := t.TempDir()
			certs := filepath.Join(root, "etc/containerd/certs.d")
			for name, text := range c.files {
				must(t, os.MkdirAll(filepath.Join(certs, name), 0o755))
				must(t, os.WriteFile(filepath.Join(certs, name, "hosts.toml"), []byte(text), 0o644))
				if os.Geteuid() == 0 {
					must(t, os.Chown(filepath.Join(certs, name), 1000, 1000))
					must(t, os.Chown(filepath.Join(certs, name, "hosts.toml"), 1000, 1000))
				}
			}
			nodes := nodesOf(t, all).Spec.Containers[0]
			args := slices.DeleteFunc(slices.Clone(nodes.Args), func(arg string) bool { return arg == "--until-stopped" })
			args[slices.Index(args, "--root=/host")] = "--root=" + root
			if out, err := tellAs(t, nodes, args, []string{"NODE_IP=" + c.node, serviceHost}); err != nil {
				t.Fatalf("the node is not configured: %v\n%s", err, out)
			}
			cfg := load(t, all, p)
			for _, name := range slices.Concat(slices.Collect(maps.Keys(cfg.Upstreams)), cfg.Aliased()) {
				if !strings.Contains(name, ".") {
					continue // nobody's host
				}
				text, err := os.ReadFile(filepath.Join(certs, name, "hosts.toml"))
				if err != nil || !strings.Contains(string(text), c.leads) {
					t.Errorf("%s does not lead to %s: %v\n%s", name, c.leads, err, text)
				}
			}
			for name, text := range c.files {
				kept, err := filepath.Glob(filepath.Join(certs, name, "hosts.toml*"))
				must(t, err)
				if !slices.ContainsFunc(kept, func(file string) bool { b, _ := os.ReadFile(file); return string(b) == text }) {
					t.Errorf("what %s said is nowhere in %s", name, fmt.Sprint(kept))
				}
			}
		})
	}
}

// TestHostedOnNodes has each node ask tidepool alone for images that no other server has, also after an upgrade from a release
// that let it ask the host of that name.
func TestHostedOnNodes(t *testing.T) {
	all := rendered(t, `kind: DaemonSet
persistence: {enabled: false}
config:
  upstreams: {apps.corp: {type: hosted}, quay.io: , all.corp: {type: virtual, of: [quay.io, apps.corp]}}
  aliases: [{from: "www.corp/**", to: "apps.corp/**"}, {from: "old.corp/team/**", to: "quay.io/team/**"}]
extraEnv: [{name: TIDEPOOL_HOSTED, value: "dev.corp"}]`)
	nodes, root := nodesOf(t, all).Spec.Containers[0], t.TempDir()
	args := slices.DeleteFunc(slices.Clone(nodes.Args), func(arg string) bool { return arg == "--until-stopped" })
	args[slices.Index(args, "--root=/host")] = "--root=" + root
	before := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "--hosted=") })
	for _, args := range [][]string{append(before, "--registry=dev.corp"), args} {
		if out, err := tellAs(t, nodes, args, []string{"NODE_IP=10.0.0.1", serviceHost}); err != nil {
			t.Fatalf("the node is not configured: %v\n%s", err, out)
		}
	}
	for name, alone := range map[string]bool{"apps.corp": true, "all.corp": true, "www.corp": true, "dev.corp": true, "quay.io": false, "old.corp": false} {
		text, err := os.ReadFile(filepath.Join(root, "etc/containerd/certs.d", name, "hosts.toml"))
		if err != nil || regexp.MustCompile(`(?m)^server = "http://`).Match(text) != alone {
			t.Errorf("%s is to be asked at tidepool alone: %t: %v\n%s", name, alone, err, text)
		}
	}
}

// TestNodeNames has a DaemonSet's members start on nodes whatever these are called: each has its node's name, or one made of it.
func TestNodeNames(t *testing.T) {
	long := strings.Repeat("rack-17.", 12) + "corp"
	c := podsOf(t, rendered(t, "kind: DaemonSet")).container()
	secret := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secret, []byte(strings.Repeat("s", 32)), 0o600))
	names := map[string]bool{}
	for _, node := range []string{"node-1.corp", "10.0.10.5", "10.0.10.6", "2001:db8::7", long, "a" + long} {
		l, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader("data: /tmp\ncluster: {bind: '0.0.0.0:7946', secret_file: " + secret + "}"),
			Env: variablesOn(t, c, node)})
		if err != nil {
			t.Errorf("on %s: %v", node, err)
			continue
		}
		if names[l.Cluster.Name] || node == "node-1.corp" && l.Cluster.Name != node || len(l.Cluster.Zone) > 63 {
			t.Errorf("on %s the member is %+v; others are %v", node, l.Cluster, names)
		}
		names[l.Cluster.Name] = true
	}
}

// TestNothingToLeadTo has nodes left alone where no client could name one of the upstreams.
func TestNothingToLeadTo(t *testing.T) {
	set := "kind: DaemonSet\nconfig: {well_known: false, default_upstream: hub, upstreams: {hub: {endpoints: ['https://hub.corp']}}}"
	if nodes := nodesOf(t, rendered(t, set)); nodes != nil {
		t.Errorf("nodes are configured for no registry: %v", nodes.Spec.Containers[0].Args)
	}
}

// TestOwnImage checks who is told that no node could pull tidepool's own image while tidepool does not run.
func TestOwnImage(t *testing.T) {
	for values, told := range map[string]bool{
		"kind: DaemonSet\nimage: {repository: quay.io/acme/tidepool}\ncontainerd: {fallback: false}\n":                  true,
		"image: {repository: quay.io/acme/tidepool}\ncontainerd: {configureNodes: true, fallback: false}\n":             true,
		"kind: DaemonSet\nimage: {repository: acme/tidepool}\ncontainerd: {fallback: false}\n":                          true,
		"kind: DaemonSet\nimage: {repository: quay.io/acme/tidepool}\n":                                                 false,
		"kind: DaemonSet\nimage: {repository: registry.corp/tidepool}\ncontainerd: {fallback: false}\n":                 false,
		"image: {repository: quay.io/acme/tidepool}\ncontainerd: {configureNodes: false, fallback: false}\nreplicas: 1": false,
	} {
		texts, err := render(t, values+"\ncluster: {existingSecret: gossip}\n")
		must(t, err)
		if notes := texts["tidepool/templates/NOTES.txt"]; strings.Contains(notes, "load it onto the nodes") != told {
			t.Errorf("%s\n%s", values, notes)
		}
	}
}

func TestNodesThatLookAlikeGetNoEarlierImage(t *testing.T) {
	const hidden = "service: {type: NodePort}\n"
	for set, want := range map[string]string{
		hidden: "[never]",
		hidden + "config: {tags: [{match: 'ghcr.io/**', fresh: 1h}]}":                  "[never never]",
		hidden + "config: {tags: [{match: '**', fallback: auto}]}":                     "[auto]",
		hidden + "config: {tags: [{match: '**'}]}\ncontainerd: {configureNodes: true}": "[auto]",
	} {
		all := rendered(t, set)
		var got []config.Fallback
		for _, rule := range load(t, all, podsOf(t, all)).Tags {
			got = append(got, rule.Fallback)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: the rules have the fallbacks %v, want %s", set, got, want)
		}
	}
}
