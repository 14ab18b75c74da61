package command

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestWarmReplacesAList(t *testing.T) {
	o := origintest.New()
	one := o.PutImage("library/app", "1", origintest.Spec{})
	o.PutImage("library/app", "2", origintest.Spec{Seed: 1})
	s := running(t, origintest.Serve(t, o).URL, "")
	pods := fmt.Sprintf(`{"apiVersion": "v1", "items": [{"spec": {"containers": [{"name": "a", "image": "app:1"}]},
		"status": {"containerStatuses": [{"name": "a", "imageID": "docker.io/library/app@%s"}]}}], "kind": "List"}`, one.Top.Digest)
	for _, step := range []struct {
		flags, stdin string
		code         int
		says         string
	}{
		{"-f - --list prod", pods, 0, "list prod: 1 image in use, 0 removed, 0 not kept"},
		{"-f - --list prod", "", failed, "the list is unchanged"},
		{"-f - --list prod app:2", "\n", failed, "may have failed"},
		{"-f - --list prod", `{"apiVersion": "v1", "items": [], "kind": "List"}`, failed, "there are no images"},
		{"-f - --list prod", pods[:len(pods)-20], failed, "truncated"},
		{"-f - --list prod", "app:2\nerror: You must be logged in to the server\n", partlyDone, "no image was removed from the list"},
		{"-f - --list prod", "app:2\nnowhere.test/app:1\n", 0, "1 image in use, 1 removed, 1 not kept"},
		{"--list prod --pin app:1", "", 2, "--pin does not apply"},
		{"--list ../warm app:1", "", 2, "not the name of a list"},
		{"--clear", "", 2, "specify the list"},
		{"--list prod --clear", "", 0, "0 images in use, 1 removed"},
	} {
		var out bytes.Buffer
		root := rootCmd()
		root.SetArgs(append([]string{"warm", "--server", s.AdminAddr.String()}, strings.Fields(step.flags)...))
		root.SetIn(strings.NewReader(step.stdin))
		root.SetOut(&out)
		root.SetErr(&out)
		code := 0
		if err := root.ExecuteContext(t.Context()); err != nil {
			code = codeOf(err)
			out.WriteString(err.Error())
		}
		if code != step.code || !strings.Contains(out.String(), step.says) {
			t.Errorf("%s with %q: want exit code %d and %q, got %d:\n%s", step.flags, step.stdin, step.code, step.says, code, &out)
		}
	}
}

func TestShortNamesOfPodsMeanDockerHub(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	s := running(t, origintest.Serve(t, o).URL, "default_upstream: apps.test\nupstreams: {apps.test: {type: hosted}}")
	succeeds(t, "warm", "--list", "prod", "-f", fileWith(t, `{"apiVersion":"v1","spec":{"containers":[{"image":"app:1"}]}}`))
	want := "docker.io/" + repo + "@" + img.Top.Digest.String()
	if got := fetched(t, "http://"+s.AdminAddr.String()+"/api/v1/lists"); !strings.Contains(string(got), want) {
		t.Errorf("the lists are %s, want %s", got, want)
	}
}
