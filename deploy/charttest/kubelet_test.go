package charttest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	authorization "k8s.io/api/authorization/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestKubelet follows the manual's section on pulls by service account, with Kubernetes' own API server and kubelet, and containerd.
func TestKubelet(t *testing.T) {
	if os.Getenv("TIDEPOOL_LONG") == "" {
		t.Skip("it needs Kubernetes: TIDEPOOL_LONG=1")
	}
	needs(t, "etcd", "kube-apiserver", "kubelet", "containerd", "ctr", "ip")
	onOwnMachine(t, pullsAsNamespace)
}

func pullsAsNamespace(t *testing.T) {
	registry := origintest.New()
	registry.RequireBasic()
	registry.Private()
	for i, team := range []string{"team-a", "team-b"} {
		registry.Account(team, "password of "+team, team+"/app")
		registry.PutImage(team+"/app", "1", origintest.Spec{Seed: uint64(i)})
	}
	api := startAPIServer(t)
	pool := startPool(t, api, origintest.Serve(t, registry).URL)
	images := startContainerd(t)
	setUpContainerd(t, pool.Listen)
	n := &node{api, startKubelet(t, api, pool.Listen, images)}

	n.pulls("team-a", "before-rbac", "registry.corp/team-a/app:1", "authorization failed")
	n.logs("is not authorized to request tokens")
	n.allowAudience()
	n.pulls("team-a", "own", "registry.corp/team-a/app:1", "Successfully pulled")
	n.pulls("team-b", "own", "registry.corp/team-b/app:1", "Successfully pulled")
	n.pulls("team-b", "others", "registry.corp/team-a/app:1", "service account team-b:default@prod may not pull")
	n.pulls("default", "others", "registry.corp/team-b/app:1", "service account default:default@prod may not pull")

	setUpContainerd(t, pool.Listen, "--fallback")
	n.pulls("team-a", "fallback", "registry.corp/team-a/app:1", "authorization failed")
	n.logs("would send it the token")

	for _, r := range registry.Requests() {
		user, _, _ := (&http.Request{Header: r.Header}).BasicAuth()
		if r.Authorized() && r.Repo != "" && r.Repo != user+"/app" {
			t.Errorf("%s was asked for as %q", r.Path, user)
		}
	}
}

// inManual returns the YAML in the section of the manual that has a text. Words in it are replaced, given in pairs.
func inManual(t *testing.T, with string, replace ...string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/service-accounts.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## Each namespace pulls as itself\n")
	for _, m := range regexp.MustCompile("(?ms)^```yaml\n(.*?)^```$").FindAllStringSubmatch(section, -1) {
		if strings.Contains(m[1], with) {
			return strings.NewReplacer(replace...).Replace(m[1])
		}
	}
	t.Fatalf("the manual shows nothing with %q", with)
	return ""
}

// startPool starts a tidepool with the manual's configuration.
func startPool(t *testing.T, api *apiServer, registry string) *programtest.Server {
	dir := t.TempDir()
	keys, err := api.client.RESTClient().Get().AbsPath("/openid/v1/jwks").DoRaw(t.Context())
	must(t, err)
	writeFile(t, filepath.Join(dir, "prod-keys.json"), string(keys))
	for _, team := range []string{"team-a", "team-b"} {
		writeFile(t, filepath.Join(dir, team), "password of "+team)
	}
	s := &programtest.Server{Dir: dir, Config: inManual(t, "issuers:", "/etc/tidepool", dir, "/run/secrets", dir, ".default.svc.cluster.local", "",
		"access: caller", fmt.Sprintf("access: caller\n    endpoints: [%q]\n    cleartext_login: true", registry))}
	must(t, s.Start(t.Context()))
	t.Cleanup(func() {
		s.Kill()
		if t.Failed() {
			t.Log(programtest.Tail(s.Log))
		}
	})
	return s
}

func setUpContainerd(t *testing.T, pool string, flags ...string) {
	t.Helper()
	args := append([]string{"setup", "containerd", "--write", "--address", pool, "--registry", "registry.corp"}, flags...)
	if out, err := tell(t, args, nil); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// startKubelet starts one with the manual's credential provider.
func startKubelet(t *testing.T, api *apiServer, pool, images string) *programtest.Process {
	dir := t.TempDir()
	bin, err := programtest.Binary()
	must(t, err)
	must(t, os.Symlink(bin, filepath.Join(dir, "tidepool")))
	login, err := os.ReadFile(api.config)
	must(t, err)
	settings := fmt.Sprintf(`---
{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration,
containerRuntimeEndpoint: "unix://%s", imageServiceEndpoint: "unix://%s", volumePluginDir: /run/volumes, enableServer: false, healthzPort: 0,
protectKernelDefaults: true, makeIPTablesUtilChains: false, cgroupsPerQOS: false, enforceNodeAllocatable: [], failCgroupV1: false,
failSwapOn: false, localStorageCapacityIsolation: false, evictionHard: {memory.available: "0%%"}, oomScoreAdj: 0}`, startIdleRuntime(t), images)
	return programtest.Run(t, exec.Command("kubelet", "--hostname-override=node-1", "--node-ip="+nodeIP,
		"--config="+writeFile(t, filepath.Join(dir, "kubelet.yaml"), settings),
		"--kubeconfig="+writeFile(t, filepath.Join(dir, "login"), strings.Replace(string(login), "token: token", "token: node", 1)),
		"--image-credential-provider-bin-dir="+dir, "--image-credential-provider-config="+
			writeFile(t, filepath.Join(dir, "providers.yaml"), inManual(t, "CredentialProviderConfig", "tidepool.corp:5000", pool))))
}

// node is a kubelet and its API server.
type node struct {
	*apiServer
	kubelet *programtest.Process
}

// allowAudience applies the manual's RBAC.
func (n *node) allowAudience() {
	t := n.t
	role, binding, _ := strings.Cut(inManual(t, "ClusterRole"), "---\n")
	for kind, text := range map[string]string{"clusterroles": role, "clusterrolebindings": binding} {
		create := n.client.RbacV1().RESTClient().Post().Resource(kind).SetHeader("Content-Type", "application/yaml")
		must(t, create.Body([]byte(text)).Do(t.Context()).Error())
	}
	question := &authorization.SubjectAccessReview{Spec: authorization.SubjectAccessReviewSpec{Groups: []string{"system:nodes"},
		ResourceAttributes: &authorization.ResourceAttributes{Verb: "request-serviceaccounts-token-audience", Resource: "tidepool"}}}
	must(t, n.kubelet.Await(t.Context(), "the role is in force", func() bool {
		answer, err := n.client.AuthorizationV1().SubjectAccessReviews().Create(t.Context(), question, meta.CreateOptions{})
		return err == nil && answer.Status.Allowed
	}))
}

// pulls starts a pod, and checks the event with which its pull ends. A first try may fail in another way: the API server learns only after
// a moment that the node may ask for the pod's token.
func (n *node) pulls(namespace, name, image, want string) {
	t, ctx, api := n.t, n.t.Context(), n.client.CoreV1()
	t.Helper()
	// These may be there already. If they are not there afterwards, the pod is refused.
	_, _ = api.Namespaces().Create(ctx, &core.Namespace{ObjectMeta: meta.ObjectMeta{Name: namespace}}, meta.CreateOptions{})
	_, _ = api.ServiceAccounts(namespace).Create(ctx, &core.ServiceAccount{ObjectMeta: meta.ObjectMeta{Name: "default"}}, meta.CreateOptions{})
	_, err := api.Pods(namespace).Create(ctx, &core.Pod{ObjectMeta: meta.ObjectMeta{Name: name}, Spec: core.PodSpec{
		NodeName: "node-1", HostNetwork: true, AutomountServiceAccountToken: new(false),
		Containers: []core.Container{{Name: "app", Image: image, ImagePullPolicy: core.PullAlways}}}}, meta.CreateOptions{})
	must(t, err)
	var said string
	must(t, n.kubelet.Await(ctx, "the pull of "+namespace+"/"+name, func() bool {
		events, err := api.Events(namespace).List(ctx, meta.ListOptions{FieldSelector: "involvedObject.name=" + name})
		must(t, err)
		for _, e := range events.Items {
			if e.Reason == "Pulled" || strings.Contains(e.Message, want) {
				said = e.Message
				return true
			}
		}
		return false
	}))
	t.Logf("%s/%s: %s", namespace, name, said)
	if !strings.Contains(said, want) {
		t.Errorf("%s/%s: want %q", namespace, name, want)
	}
}

// logs waits until the kubelet has logged why the provider gave no login.
func (n *node) logs(reason string) {
	n.t.Helper()
	must(n.t, n.kubelet.Await(n.t.Context(), "the kubelet logs: "+reason, func() bool {
		log, err := os.ReadFile(n.kubelet.Log)
		return err == nil && strings.Contains(string(log), reason)
	}))
}
