package charttest

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// apiServer is Kubernetes' own, with its store, and helm as a person uses it.
type apiServer struct {
	t      *testing.T
	config string // for its clients
	client *kubernetes.Clientset
}

// startAPIServer starts one on loopback that knows no controllers: objects are checked, completed and stored, and nothing runs.
func startAPIServer(t *testing.T) *apiServer {
	t.Helper()
	needs(t, "etcd", "kube-apiserver")
	dir := t.TempDir()
	store, peer, secure := address(t), address(t), address(t)
	start(t, "etcd", "--data-dir", filepath.Join(dir, "etcd"), "--listen-client-urls", "http://"+store, "--advertise-client-urls", "http://"+store,
		"--listen-peer-urls", "http://"+peer, "--initial-advertise-peer-urls", "http://"+peer, "--initial-cluster", "default=http://"+peer)
	certificate, key := pair(t)
	must(t, os.WriteFile(filepath.Join(dir, "sa.key"), []byte(key), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "sa.crt"), []byte(certificate), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "tokens"), []byte("token,admin,1,system:masters\nnode,system:node:node-1,2,system:nodes\n"), 0o600))
	host, port, err := net.SplitHostPort(secure)
	must(t, err)
	start(t, "kube-apiserver", "--etcd-servers=http://"+store, "--bind-address="+host, "--secure-port="+port, "--advertise-address="+host, "--cert-dir="+dir,
		"--token-auth-file="+filepath.Join(dir, "tokens"), "--service-account-issuer=https://kubernetes", "--service-account-signing-key-file="+filepath.Join(dir, "sa.key"),
		"--service-account-key-file="+filepath.Join(dir, "sa.crt"), "--authorization-mode=Node,RBAC",
		"--service-cluster-ip-range=10.96.0.0/16,fd00:10:96::/112",
		"--allow-privileged=false", "--endpoint-reconciler-type=none", "--enable-admission-plugins=NodeRestriction")
	s := &apiServer{t: t, config: filepath.Join(dir, "config")}
	must(t, os.WriteFile(s.config, fmt.Appendf(nil, `{apiVersion: v1, kind: Config, current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}],
clusters: [{name: a, cluster: {server: "https://%s", insecure-skip-tls-verify: true}}], users: [{name: a, user: {token: token}}]}`, secure), 0o600))
	rest, err := clientcmd.BuildConfigFromFlags("", s.config)
	must(t, err)
	rest.QPS = -1 // a test creates hundreds of pods
	s.client, err = kubernetes.NewForConfig(rest)
	must(t, err)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * time.Minute); ; <-tick.C {
		if _, err = s.client.CoreV1().Namespaces().Get(t.Context(), "default", meta.GetOptions{}); err == nil {
			return s
		}
		if time.Now().After(end) {
			t.Fatalf("no API server: %v", err)
		}
	}
}

func needs(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			lacks(t, "%v: the step kubernetes of .ci/run has it", err)
		}
	}
}

// start runs a program until the test ends.
func start(t *testing.T, program string, args ...string) {
	t.Helper()
	p := programtest.Run(t, exec.Command(program, args...))
	t.Cleanup(p.Kill) // an API server takes a minute to stop
}

// address is a free one on loopback.
func address(t *testing.T) string {
	t.Helper()
	at, err := origintest.FreeAddress()
	must(t, err)
	return at
}

// helm runs a command of helm's. Values come from its stdin.
func (s *apiServer) helm(values string, args ...string) (string, error) {
	s.t.Helper()
	if slices.Contains(args, "upgrade") {
		args = append(args, "--no-hooks") // no kubelet would run their Job
	}
	cmd := exec.CommandContext(s.t.Context(), "helm", args...)
	cmd.Stdin = strings.NewReader(values)
	home := filepath.Dir(s.config)
	cmd.Env = append(os.Environ(), "HOME="+home, "KUBECONFIG="+s.config, "HELM_CACHE_HOME="+home, "HELM_CONFIG_HOME="+home, "HELM_DATA_HOME="+home)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// know makes the server take kinds of objects that others define.
func (s *apiServer) know(group, version, plural, kind string) {
	s.t.Helper()
	definition := map[string]any{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
		"metadata": map[string]any{"name": plural + "." + group, "annotations": map[string]any{"api-approved.kubernetes.io": "https://example.com"}},
		"spec": map[string]any{"group": group, "scope": "Namespaced", "names": map[string]any{"plural": plural, "singular": strings.ToLower(kind), "kind": kind},
			"versions": []any{map[string]any{"name": version, "served": true, "storage": true,
				"schema": map[string]any{"openAPIV3Schema": map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}}},
	}
	text, err := json.Marshal(definition)
	must(s.t, err)
	must(s.t, s.client.RESTClient().Post().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions").Body(text).
		SetHeader("Content-Type", "application/json").Do(s.t.Context()).Error())
	for end := time.Now().Add(time.Minute); ; {
		err := s.client.RESTClient().Get().AbsPath("/apis/" + group + "/" + version + "/" + plural).Do(s.t.Context()).Error()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			s.t.Fatal(err)
		}
	}
}

// TestAPIServer has Kubernetes' own API server take what helm installs, for each set of values, and shows what can be changed later.
func TestAPIServer(t *testing.T) {
	if os.Getenv("TIDEPOOL_LONG") == "" {
		t.Skip("it needs Kubernetes: TIDEPOOL_LONG=1")
	}
	needs(t, "helm")
	s := startAPIServer(t)
	s.know("monitoring.coreos.com", "v1", "servicemonitors", "ServiceMonitor")
	s.know("gateway.networking.k8s.io", "v1", "httproutes", "HTTPRoute")
	n := 0
	for name, text := range sets {
		n++
		namespace := fmt.Sprint("set-", n)
		t.Run(name, func(t *testing.T) {
			s := &apiServer{t, s.config, s.client}
			for _, args := range [][]string{{"install", "pool", dir, "--create-namespace"}, {"upgrade", "pool", dir}} {
				if out, err := s.helm(text, append(args, "--namespace", namespace, "--values", "-")...); err != nil || strings.Contains(strings.ToLower(out), "warning") {
					t.Fatalf("%v: %v\n%s", args, err, out)
				}
			}
			if out, err := s.helm("", "uninstall", "pool", "--namespace", namespace); err != nil {
				t.Errorf("uninstall: %s", out)
			}
		})
	}
	t.Run("image list", s.imageList)
	t.Run("changes", s.changes)
}

// changes follows what the guide says of values that cannot be changed.
func (s *apiServer) changes(t *testing.T) {
	s = &apiServer{t, s.config, s.client}
	ctx := context.Background()
	in := []string{"tidepool", dir, "--namespace", "grows", "--values", "-"}
	run := func(values string, args ...string) (string, error) { return s.helm(values, slices.Concat(args, in)...) }
	if out, err := run("", "template", "--kube-version", "1.35.0"); err == nil || !strings.Contains(out, "cluster.existingSecret is required") {
		t.Errorf("rendered without the cluster: %v\n%s", err, out)
	}
	if out, err := run("", "install", "--create-namespace"); err != nil {
		t.Fatal(out)
	}
	secret := func() string {
		one, err := s.client.CoreV1().Secrets("grows").Get(ctx, "tidepool-cluster", meta.GetOptions{})
		must(t, err)
		return string(one.Data["secret"])
	}
	before := secret()
	versions := func() [2]string {
		set, err := s.client.AppsV1().StatefulSets("grows").Get(ctx, "tidepool", meta.GetOptions{})
		must(t, err)
		config, err := s.client.CoreV1().ConfigMaps("grows").Get(ctx, "tidepool", meta.GetOptions{})
		must(t, err)
		return [2]string{set.ResourceVersion, config.ResourceVersion}
	}
	running := versions()
	for values, says := range map[string]string{
		"config: {door: {open: true}}":                                  "config.access",
		"kind: DaemonSet\nconfig: {upstreams: {ghcr.io: {push: true}}}": "persistence.hostPath",
	} {
		if out, err := run(values, "upgrade"); err == nil || !strings.Contains(out, says) || versions() != running {
			t.Errorf("%q: want an upgrade that names %s and changes nothing, got %v\n%s", values, says, err, out)
		}
	}
	larger := "persistence: {size: 100Gi}"
	if out, err := run(larger, "upgrade"); err == nil || !strings.Contains(out, `StatefulSet.apps "tidepool" is invalid`) {
		t.Errorf("volumes grew by themselves, and the guide says that they do not: %v\n%s", err, out)
	}
	orphan := meta.DeletePropagationOrphan
	must(t, s.client.AppsV1().StatefulSets("grows").Delete(ctx, "tidepool", meta.DeleteOptions{PropagationPolicy: &orphan}))
	s.forget(ctx, "grows", "tidepool")
	if out, err := run(larger, "upgrade"); err != nil {
		t.Errorf("by the guide's way, volumes do not grow: %s", out)
	}
	set, err := s.client.AppsV1().StatefulSets("grows").Get(ctx, "tidepool", meta.GetOptions{})
	must(t, err)
	if size := set.Spec.VolumeClaimTemplates[0].Spec.Resources.Requests[core.ResourceStorage]; size.String() != "100Gi" {
		t.Errorf("volumes have %v", &size)
	}
	fixed := larger + "\nservice: {clusterIP: 10.96.0.50}"
	if out, err := run(fixed, "upgrade"); err == nil || !strings.Contains(out, "clusterIP") {
		t.Errorf("the Service has another address by itself, and the guide says that it does not: %v\n%s", err, out)
	}
	must(t, s.client.CoreV1().Services("grows").Delete(ctx, "tidepool", meta.DeleteOptions{}))
	if out, err := run(fixed, "upgrade"); err != nil {
		t.Errorf("by the guide's way, the Service does not get an address: %s", out)
	}
	if out, err := run("kind: DaemonSet", "upgrade"); err != nil {
		t.Errorf("another kind: %s", out)
	}
	if secret() != before {
		t.Error("upgrades have made another secret")
	}
}

// forget does what the garbage collector would, which does not run here.
func (s *apiServer) forget(ctx context.Context, namespace, name string) {
	set, err := s.client.AppsV1().StatefulSets(namespace).Get(ctx, name, meta.GetOptions{})
	if err != nil {
		return
	}
	set.Finalizers = nil
	_, err = s.client.AppsV1().StatefulSets(namespace).Update(ctx, set, meta.UpdateOptions{})
	must(s.t, err)
}
