package charttest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// upgraded renders an upgrade in a cluster that has further APIs and some objects.
func upgraded(t *testing.T, text string, apis []string, has ...runtime.Object) []runtime.Object {
	t.Helper()
	c, err := loader.Load(dir)
	must(t, err)
	capabilities := common.DefaultCapabilities.Copy()
	capabilities.APIVersions = slices.Concat(capabilities.APIVersions, apis)
	v, err := util.ToRenderValues(c, values(t, text), common.ReleaseOptions{Name: release, Namespace: namespace, IsUpgrade: true}, capabilities)
	must(t, err)
	texts, err := withCluster(t, has...)(c, v)
	must(t, err)
	return objects(t, texts)
}

// runCheck runs the container of the upgrade's Job, with its volumes in a directory. It returns what kubectl logs would show.
func runCheck(t *testing.T, all []runtime.Object) (string, error) {
	t.Helper()
	jobs := slices.DeleteFunc(only[*batch.Job](all), func(j *batch.Job) bool { return j.Annotations["helm.sh/hook"] != "pre-upgrade" })
	if len(jobs) != 1 {
		t.Fatalf("%d Jobs, want one that runs before the upgrade", len(jobs))
	}
	pod, root := jobs[0].Spec.Template, t.TempDir()
	if labels.SelectorFromSet(only[*core.Service](all)[0].Spec.Selector).Matches(labels.Set(pod.Labels)) {
		t.Error("the Job's pod is behind the members' Service")
	}
	hook := only[*core.ConfigMap](all)[1]
	inRoot := strings.NewReplacer("/run/tidepool/", root+"/", "/var/lib/tidepool", root+"/data")
	certificate, key := pair(t)
	for _, v := range pod.Spec.Volumes {
		files := map[string]string{"secret": strings.Repeat("s", 32), "tls.crt": certificate, "tls.key": key}
		switch {
		case v.Projected != nil:
			project(t, filepath.Join(root, v.Name), v.Projected.Sources)
			continue
		case v.ConfigMap != nil && v.ConfigMap.Name == hook.Name:
			files = hook.Data
		case v.ConfigMap != nil, v.HostPath != nil:
			t.Errorf("the Job uses the members' volume %s", v.Name)
		}
		must(t, os.MkdirAll(filepath.Join(root, v.Name), 0o700))
		for name, text := range files {
			must(t, os.WriteFile(filepath.Join(root, v.Name, name), []byte(inRoot.Replace(text)), 0o600))
		}
	}
	c := pod.Spec.Containers[0]
	line := []string{"env", "TIDEPOOL_CONFIG=" + filepath.Join(root, "config/config.yaml")}
	for _, variable := range variables(t, c) {
		line = append(line, inRoot.Replace(variable))
	}
	bin, err := programtest.Binary()
	must(t, err)
	return command(t, slices.Concat(line, []string{bin}, c.Args), nil)
}

// TestUpgradeIsChecked has the server itself stop an upgrade to values that the schema accepts, and no other upgrade.
func TestUpgradeIsChecked(t *testing.T) {
	t.Parallel()
	for text, says := range map[string]string{
		`config: {networks: {ci: 10.1.1.7/24}}`:                                       "10.1.1.0/24",
		`config: {networks: {a: 10.1.1.0/24, b: 10.1.1.0/24}}`:                        "10.1.1.0/24",
		`config: {admit: {rules: [{"on": "**", age: forever, except: ["token:x"]}]}}`: "token",
		`config: {upstreams: {r.corp: {proxy: "http://wpad.corp/proxy.pac"}}}`:        "PAC file",
		`config: {upstreams: {r.corp: {ca_file: /run/tidepool/none.pem}}}`:            "none.pem",
		`config: {access: {htpasswd: /run/tidepool/users}}`:                           "users",
		`extraEnv: [{name: TIDEPOOL_MEMORY, value: plenty}]`:                          "plenty",
	} {
		if out, err := runCheck(t, upgraded(t, text, nil)); err == nil || !strings.Contains(out, says) {
			t.Errorf("%s: the check says %q (%v), want a failure about %q", text, out, err, says)
		}
	}
	for name, text := range sets {
		if out, err := runCheck(t, upgraded(t, text, nil)); err != nil {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
	for _, text := range []string{"checkUpgrades: false", "config: {access: {tokens: /var/lib/tidepool/tokens}}"} {
		if jobs := only[*batch.Job](upgraded(t, text, nil)); len(jobs) > 0 {
			t.Errorf("%s: the upgrade has a Job, want none", text)
		}
	}
	if policy := podsOf(t, rendered(t, "")).container().TerminationMessagePolicy; policy != core.TerminationMessageFallbackToLogsOnError {
		t.Errorf("the policy is %q: kubectl describe does not show why a pod exits", policy)
	}
}

// TestOpenShift checks which pods name a user and a group, which the restricted-v2 policy rejects.
func TestOpenShift(t *testing.T) {
	t.Parallel()
	openShift := []string{"security.openshift.io/v1"}
	withPods := func(n int32) []runtime.Object {
		s := &apps.StatefulSet{ObjectMeta: meta.ObjectMeta{Name: "pool-tidepool", Namespace: namespace}, Status: apps.StatefulSetStatus{Replicas: n}}
		s.Spec.Template = podsOf(t, rendered(t, "")).template
		return []runtime.Object{s}
	}
	for name, c := range map[string]struct {
		values string
		apis   []string
		has    []runtime.Object
		user   int64 // 0: none
	}{
		"OpenShift":                      {apis: openShift},
		"with --reuse-values":            {values: "openShift: null", apis: openShift},
		"rendered without the cluster":   {values: "openShift: true"},
		"after its pods were rejected":   {apis: openShift, has: withPods(0)},
		"running under another policy":   {apis: openShift, has: withPods(3), user: 65532},
		"a user of the operator's own":   {values: "podSecurityContext: {runAsUser: 1000660000, fsGroup: 1000660000}", apis: openShift, user: 1000660000},
		"host ports need another policy": {values: "kind: DaemonSet", apis: openShift, user: 65532},
		"turned off":                     {values: "openShift: false", apis: openShift, user: 65532},
		"another distribution":           {user: 65532},
	} {
		all := upgraded(t, c.values, c.apis, c.has...)
		for _, got := range []*core.PodSecurityContext{
			podsOf(t, all).template.Spec.SecurityContext, only[*batch.Job](all)[0].Spec.Template.Spec.SecurityContext,
		} {
			if idOf(got.RunAsUser) != c.user || idOf(got.FSGroup) != c.user || !*got.RunAsNonRoot {
				t.Errorf("%s: %v, want user and fsGroup %d, and not root", name, got, c.user)
			}
		}
	}
}

func idOf(id *int64) int64 {
	if id == nil {
		return 0
	}
	return *id
}

func TestOnlyTheFirstListHasAJobOfItsOwn(t *testing.T) {
	const set = "checkUpgrades: false\nimageList: {enabled: true, extraImages: ['pause:3']}"
	jobs := only[*batch.Job](upgraded(t, set, nil))
	if len(jobs) != 1 || !slices.Contains(jobs[0].Spec.Template.Spec.Containers[0].Args, "pause:3") {
		t.Errorf("want one Job that lists the extra image, got %v", jobs)
	}
	cron := &batch.CronJob{ObjectMeta: meta.ObjectMeta{Name: "pool-tidepool-list", Namespace: namespace}}
	cron.Status.LastScheduleTime = new(meta.Now())
	if jobs := only[*batch.Job](upgraded(t, set, nil, cron)); len(jobs) > 0 {
		t.Error("want no Job once the CronJob has run")
	}
}

func TestUpgradeTakesTheNewImageUnlessOneWasChosen(t *testing.T) {
	released, mine := "sha256:"+strings.Repeat("1", 64), "sha256:"+strings.Repeat("2", 64)
	for name, x := range map[string]struct {
		image, want string
		hasNote     bool
	}{
		"defaults":                   {"", released, false},
		"values without a digest":    {"digest: null", released, false},
		"a tag":                      {"tag: mine", ":mine", true},
		"an earlier version":         {"tag: 1.5.0", ":1.5.0", true},
		"a digest":                   {"digest: " + mine + ", tag: " + mine, mine, false},
		"a digest as the tag":        {"tag: " + mine, mine, true},
		"the release's as the tag":   {"tag: " + released, released, false},
		"in a repository of its own": {"repository: mine, tag: " + mine, "mine@" + mine, true},
	} {
		c, err := loader.Load(dir)
		must(t, err)
		c.Metadata.Annotations["tidepool/image-digest"] = released
		options := common.ReleaseOptions{Name: release, Namespace: namespace, IsUpgrade: true}
		v, err := util.ToRenderValues(c, values(t, "image: {"+x.image+"}"), options, nil)
		must(t, err)
		texts, err := withCluster(t)(c, v)
		must(t, err)
		if got := podsOf(t, objects(t, texts)).container().Image; !strings.HasSuffix(got, x.want) {
			t.Errorf("%s: the image is %s, want %s", name, got, x.want)
		}
		if notes := texts["tidepool/templates/NOTES.txt"]; strings.Contains(notes, "--set image.tag= ") != x.hasNote {
			t.Errorf("%s: want a note that the image was not upgraded: %t, got:\n%s", name, x.hasNote, notes)
		}
	}
}
