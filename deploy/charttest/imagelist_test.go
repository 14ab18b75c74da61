package charttest

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	authentication "k8s.io/api/authentication/v1"
	authorization "k8s.io/api/authorization/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestImageListJobReachesTheMembers(t *testing.T) {
	all := rendered(t, sets["an image list, with TLS and few clients"])
	members, job := podsOf(t, all), only[*batch.CronJob](all)[0].Spec.JobTemplate.Spec.Template
	checkVolumes(t, pods{template: job})
	checkRights(t, pods{template: job})
	if got, want := job.Spec.Containers[0].Image, members.container().Image; got != want {
		t.Errorf("the job needs the image %s, want only %s", got, want)
	}
	if want := "--server=https://pool-tidepool." + namespace + ".svc:5000"; !slices.Contains(job.Spec.Containers[0].Args, want) {
		t.Errorf("want %s in %q", want, job.Spec.Containers[0].Args)
	}
	if labels.SelectorFromSet(members.selector.MatchLabels).Matches(labels.Set(job.Labels)) {
		t.Error("the job's pod is behind the members' Service")
	}
	if !slices.ContainsFunc(only[*networking.NetworkPolicy](all)[0].Spec.Ingress[0].From, func(p networking.NetworkPolicyPeer) bool {
		return p.PodSelector != nil && labels.SelectorFromSet(p.PodSelector.MatchLabels).Matches(labels.Set(job.Labels))
	}) {
		t.Error("the network policy keeps the job out")
	}
	if cfg := load(t, all, members); cfg.InUse.Lists["prod"] == nil || !cfg.InUse.Prefetch || cfg.Admin != "127.0.0.1:5001" {
		t.Errorf("want the list's token beside the given keys, and a closed admin listener: %+v, %s", cfg.InUse, cfg.Admin)
	}
	if _, err := render(t, "imageList: {enabled: true}\ncluster: {enabled: false}"); err == nil || !strings.Contains(err.Error(), "cluster.enabled") {
		t.Errorf("want a refusal of members that do not share the list: %v", err)
	}
	if jobs := only[*batch.CronJob](rendered(t, "")); len(jobs) > 0 {
		t.Error("the job runs by default")
	}
}

// listRun is a release with an image list, a server with its members' configuration, and the files of its job's pod.
type listRun struct {
	*apiServer
	job     core.PodSpec
	server  *programtest.Server
	account string // the directory with the service account's token
	inRoot  *strings.Replacer
}

const listNamespace = "listing"

// imageList runs the CronJob's container as the API server has stored it, with a token of its service account.
func (s *apiServer) imageList(t *testing.T) {
	origin := origintest.New()
	spec := func(seed uint64) origintest.Spec {
		return origintest.Spec{Seed: seed, Platforms: []string{"linux/amd64", "linux/arm64"}}
	}
	running := origin.PutImage("library/web", "1", spec(1))
	origin.PutImage("library/web", "1", spec(2)) // the tag has moved since the pod started
	idle, nightly := origin.PutImage("library/idle", "1", spec(3)), origin.PutImage("library/nightly", "1", spec(4))
	r := installImageList(&apiServer{t, s.config, s.client}, origintest.Serve(t, origin).URL)
	r.createWorkloads("docker.io/library/web@" + running.Top.Digest.String())

	out, err := r.run()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	want := []string{"docker.io/library/idle@" + idle.Top.Digest.String(), "docker.io/library/nightly@" + nightly.Top.Digest.String(),
		"docker.io/library/web@" + running.Top.Digest.String()}
	r.hasListed(want, out)
	var status struct{ Outage struct{ Safe int } }
	must(t, r.server.Await(t.Context(), "the images are complete", func() bool { r.get("/api/v1/status", &status); return status.Outage.Safe == 3 }))
	var stored struct {
		Images []struct{ Platforms []string }
	}
	r.get("/api/v1/images", &stored)
	if fmt.Sprint(stored.Images) != "[{[linux/arm64]} {[linux/arm64]} {[linux/arm64]}]" {
		t.Errorf("want three tags, each for the node's platform only: %v", stored.Images)
	}
	r.mayOnlyList()

	name := listNamespace + ":pool-tidepool-list"
	must(t, s.client.BatchV1().CronJobs("shop").Delete(t.Context(), "nightly", meta.DeleteOptions{}))
	if out, err = r.run(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	want = slices.Delete(want, 1, 2)
	r.hasListed(want, out)
	role, err := s.client.RbacV1().ClusterRoles().Get(t.Context(), name, meta.GetOptions{})
	must(t, err)
	role.Rules = role.Rules[:1] // only nodes and pods
	_, err = s.client.RbacV1().ClusterRoles().Update(t.Context(), role, meta.UpdateOptions{})
	must(t, err)
	must(t, r.server.Await(t.Context(), "the job fails", func() bool { out, err = r.run(); return err != nil }))
	if !strings.Contains(out, "403 Forbidden") || !strings.Contains(out, "the list is unchanged") {
		t.Errorf("want the cause of the failure:\n%s", out)
	}
	r.hasListed(want, out)
}

func installImageList(s *apiServer, registry string) *listRun {
	t, ctx, root := s.t, s.t.Context(), s.t.TempDir()
	if out, err := s.helm("imageList: {enabled: true}", "install", "pool", dir, "--create-namespace", "-n", listNamespace, "--values", "-"); err != nil {
		t.Fatal(out)
	}
	cron, err := s.client.BatchV1().CronJobs(listNamespace).Get(ctx, "pool-tidepool-list", meta.GetOptions{})
	must(t, err)
	r := &listRun{apiServer: s, job: cron.Spec.JobTemplate.Spec.Template.Spec, account: t.TempDir()}

	volume := r.job.Volumes[0].Secret
	secret, err := s.client.CoreV1().Secrets(listNamespace).Get(ctx, volume.SecretName, meta.GetOptions{})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(root, volume.Items[0].Path), secret.Data[volume.Items[0].Key], 0o600))
	token, err := s.client.CoreV1().ServiceAccounts(listNamespace).CreateToken(ctx, r.job.ServiceAccountName, &authentication.TokenRequest{},
		meta.CreateOptions{})
	must(t, err)
	must(t, os.WriteFile(filepath.Join(r.account, "token"), []byte(token.Status.Token), 0o600))
	must(t, os.Symlink(filepath.Join(filepath.Dir(s.config), "apiserver.crt"), filepath.Join(r.account, "ca.crt")))

	configMap, err := s.client.CoreV1().ConfigMaps(listNamespace).Get(ctx, "pool-tidepool", meta.GetOptions{})
	must(t, err)
	var config struct {
		InUse json.RawMessage `json:"in_use"`
	}
	must(t, yaml.Unmarshal([]byte(configMap.Data["config.yaml"]), &config))
	mountPath := r.job.Containers[0].VolumeMounts[0].MountPath
	file := filepath.Join(root, "config.yaml")
	must(t, os.WriteFile(file, []byte("in_use: "+strings.ReplaceAll(string(config.InUse), mountPath, root)), 0o600))
	r.server = programtest.Serve(t, "--config", file, "--upstream", "docker.io="+registry)
	r.inRoot = strings.NewReplacer(mountPath, root, "pool-tidepool."+listNamespace+".svc:5000", r.server.Listen,
		"--kubernetes", "--kubernetes="+r.account)
	return r
}

// createWorkloads makes an arm64 node, more pods than one page has, a Deployment without pods and a CronJob.
func (r *listRun) createWorkloads(imageID string) {
	t, ctx, c := r.t, r.t.Context(), r.client
	create := func(_ any, err error) { t.Helper(); must(t, err) }
	named := func(name string) meta.ObjectMeta {
		return meta.ObjectMeta{Name: name, Labels: map[string]string{"app": name}}
	}
	template := func(name string, restart core.RestartPolicy) core.PodTemplateSpec {
		return core.PodTemplateSpec{ObjectMeta: named(name),
			Spec: core.PodSpec{RestartPolicy: restart, Containers: []core.Container{{Name: "main", Image: name + ":1"}}}}
	}
	create(c.CoreV1().Nodes().Create(ctx, &core.Node{ObjectMeta: named("arm"),
		Status: core.NodeStatus{NodeInfo: core.NodeSystemInfo{OperatingSystem: "linux", Architecture: "arm64"}}}, meta.CreateOptions{}))
	create(c.CoreV1().Namespaces().Create(ctx, &core.Namespace{ObjectMeta: named("shop")}, meta.CreateOptions{}))
	create(c.CoreV1().ServiceAccounts("shop").Create(ctx, &core.ServiceAccount{ObjectMeta: named("default")}, meta.CreateOptions{}))
	var last *core.Pod
	for n := range 501 {
		var err error
		last, err = c.CoreV1().Pods("shop").Create(ctx, &core.Pod{ObjectMeta: named(fmt.Sprintf("web-%03d", n)), Spec: template("web", "").Spec},
			meta.CreateOptions{})
		must(t, err)
	}
	last.Status = core.PodStatus{Phase: core.PodRunning, ContainerStatuses: []core.ContainerStatus{{Name: "main", Image: "web:1", ImageID: imageID}}}
	create(c.CoreV1().Pods("shop").UpdateStatus(ctx, last, meta.UpdateOptions{}))
	create(c.AppsV1().Deployments("shop").Create(ctx, &apps.Deployment{ObjectMeta: named("idle"), Spec: apps.DeploymentSpec{Replicas: new(int32),
		Selector: &meta.LabelSelector{MatchLabels: named("idle").Labels}, Template: template("idle", "")}}, meta.CreateOptions{}))
	create(c.BatchV1().CronJobs("shop").Create(ctx, &batch.CronJob{ObjectMeta: named("nightly"), Spec: batch.CronJobSpec{Schedule: "@daily",
		JobTemplate: batch.JobTemplateSpec{Spec: batch.JobSpec{Template: template("nightly", core.RestartPolicyNever)}}}}, meta.CreateOptions{}))
}

// run runs the job's container once.
func (r *listRun) run() (string, error) {
	binary, err := programtest.Binary()
	must(r.t, err)
	cmd := exec.CommandContext(r.t.Context(), binary)
	for _, arg := range r.job.Containers[0].Args {
		cmd.Args = append(cmd.Args, r.inRoot.Replace(arg))
	}
	host, port, err := net.SplitHostPort(r.client.CoreV1().RESTClient().Get().URL().Host)
	must(r.t, err)
	cmd.Env = []string{"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port}
	for _, variable := range r.job.Containers[0].Env {
		cmd.Env = append(cmd.Env, variable.Name+"="+variable.Value)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (r *listRun) get(path string, doc any) {
	res, err := http.Get("http://" + r.server.Admin + path)
	must(r.t, err)
	defer res.Body.Close()
	must(r.t, json.NewDecoder(res.Body).Decode(doc))
}

func (r *listRun) hasListed(want []string, output string) {
	r.t.Helper()
	var doc struct{ Lists map[string][]string }
	r.get("/api/v1/lists", &doc)
	if !slices.Equal(doc.Lists["kubernetes"], want) {
		r.t.Errorf("want the list %q, got %q, after:\n%s", want, doc.Lists, output)
	}
}

// mayOnlyList asks the API server what the job's service account may do.
func (r *listRun) mayOnlyList() {
	user := "system:serviceaccount:" + listNamespace + ":" + r.job.ServiceAccountName
	for request, want := range map[string]bool{"list pods": true, "create pods": false, "patch nodes": false, "get secrets": false} {
		verb, resource, _ := strings.Cut(request, " ")
		review, err := r.client.AuthorizationV1().SubjectAccessReviews().Create(r.t.Context(), &authorization.SubjectAccessReview{
			Spec: authorization.SubjectAccessReviewSpec{User: user,
				ResourceAttributes: &authorization.ResourceAttributes{Verb: verb, Resource: resource, Namespace: listNamespace}},
		}, meta.CreateOptions{})
		must(r.t, err)
		if review.Status.Allowed != want {
			r.t.Errorf("the job may %s: %t, want %t", request, review.Status.Allowed, want)
		}
	}
}
