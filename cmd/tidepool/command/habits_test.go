package command

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/monitor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/activity"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// attempt is what somebody with docker's habits types. If it fails, it is a wrong turn, and its message must name the next attempt.
type attempt struct {
	line, shows string
}

func TestEverydayTasksWithDockersHabits(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	old := o.PutImage(repo, "1", origintest.Spec{Platforms: []string{"linux/amd64"}})
	other := o.PutImage(repo, "2", origintest.Spec{Seed: 2})
	dir := t.TempDir()
	s := running(t, origintest.Serve(t, o).URL,
		"well_known: false\naccess: {open: true, audit: "+filepath.Join(dir, "audit.jsonl")+"}\nupstreams: {apps.test: {type: hosted}}")
	useAsLocalServer(t, s)
	pull(t, s, "1", old)
	pull(t, s, "2", other)
	pushed(t, s, "apps.test/app", "1", other)
	succeeds(t, "show", "app:1", "--fetch")
	next := o.PutImage(repo, "next", origintest.Spec{Seed: 1})
	names := strings.NewReplacer("FILE", filepath.Join(dir, "backup.tar"), "OLD", old.Top.Digest.Hex()[:12], "NEXT", next.Top.Digest.String())

	wrongTurns := 0
	for _, task := range []struct {
		name     string
		attempts []attempt
	}{
		{"what is cached", []attempt{{"images", "docker.io/library/app:1"}, {"list app:2", "docker.io/library/app:2"}}},
		{"what was saved", []attempt{{"stats", "SAVED"}}},
		{"platforms and size", []attempt{{"inspect app:1", "linux/amd64"}, {"inspect OLD", "linux/amd64"}}},
		{"who pulled an image", []attempt{{"logs app:2", "tidepool help logs"}, {"help logs", "tidepool show"}, {"show app:2", "Pulled by"}}},
		{"why a pull is slow", []attempt{{"why app:2", "tidepool doctor app:2"}, {"doctor app:2", "first byte"}}},
		{"refresh a tag", []attempt{{"refresh app:1", "updated to NEXT"}}},
		{"stop serving an image", []attempt{{"block app:1", "tidepool recall"}, {"recall app:1 --because CVE-1 -y", "NEXT"},
			{"why app:1", "recalled"}, {"recall --undo app:1 -y", "no longer recalled"}}},
		{"roll a tag back", []attempt{{"tag app@OLD app:1", "OLD"}, {"tag app:1 stable", "OLD"}}},
		{"drop an image", []attempt{{"rmi -f app:2", "tidepool purge"}, {"purge -y app:2", "docker.io/library/app:2"}}},
		{"set Docker Hub credentials", []attempt{{"login -u acme", "tidepool help credentials"}, {"help credentials", "password_file"}}},
		{"back up", []attempt{{"backup", "tidepool export --backup -o"}, {"export --backup -o FILE", "1 image"},
			{"export --pushed -o FILE", "1 image"}}},
		{"check an upgrade", []attempt{{"upgrade", "tidepool help upgrade"}, {"help upgrade", "tidepool config check"}, {"version", "tidepool"}}},
		{"JSON for a script", []attempt{{"images --format json", `"images"`}, {"ls -o json", `"images"`}, {"stats --json", `"hits"`}}},
	} {
		if task.name == "refresh a tag" {
			o.Tag(repo, "1", next.Top.Digest)
		}
		for i, a := range task.attempts {
			code, out, said := typed(t, strings.Fields(names.Replace(a.line))...)
			if !strings.Contains(out+said, names.Replace(a.shows)) {
				t.Errorf("%s: %q does not show %q:\n%s%s", task.name, a.line, a.shows, out, said)
			}
			if code == 0 {
				continue
			}
			wrongTurns++
			if i == len(task.attempts)-1 || !strings.Contains(said, "tidepool "+strings.Fields(task.attempts[i+1].line)[0]) {
				t.Errorf("%s: %q fails without leading to the next command: %s%s", task.name, a.line, out, said)
			}
		}
	}
	if wrongTurns > 10 {
		t.Errorf("%d wrong turns, want at most 10", wrongTurns)
	}
}

// useAsLocalServer makes commands that go by this host's configuration find s. They contact no upstream themselves.
func useAsLocalServer(t *testing.T, s *server.Server) {
	t.Setenv("TIDEPOOL_CONFIG", write(t, filepath.Join(t.TempDir(), "config.yaml"), "offline: true\ndata: "+t.TempDir()+
		"\nlisten: "+s.Addr.String()+"\nadmin: "+s.AdminAddr.String()+"\n"))
	t.Setenv("DOCKER_CONFIG", t.TempDir())
}

func TestDoctorAttributesThePullThatWasSlow(t *testing.T) {
	testenv.Slow(t)
	const delay = 100 * time.Millisecond
	o := origintest.New()
	spec := origintest.Spec{Layers: []origintest.Layer{{Size: 100_000, Form: origintest.Raw}}}
	img := o.PutImage(repo, "1", spec)
	spec.Seed = 1
	o.PutImage(repo, "never-pulled", spec)
	s := running(t, origintest.Serve(t, o).URL, "well_known: false\nfill: asked")
	useAsLocalServer(t, s)
	slow := o.When(origintest.Blob).Delay(delay)
	pull(t, s, "1", img)
	slow.End()
	eventually(t, "the timing of the layer's request, which is recorded after its response", func() bool {
		var doc activity.Timings
		if err := json.Unmarshal(fetched(t, "http://"+s.AdminAddr.String()+activity.TimingsPath+"?image=app:1"), &doc); err != nil {
			t.Fatal(err)
		}
		layer := img.Variants[0].Layers[0].Digest.String()
		return slices.ContainsFunc(doc.Requests, func(r activity.TimedRequest) bool { return r.Digest == layer })
	})
	timing := func(image string) (doc struct{ Timing monitor.PullTiming }) {
		_, out, said := typed(t, "doctor", image, "--json") // the exit code also depends on this host's clients
		if err := json.Unmarshal([]byte(out), &doc); err != nil {
			t.Fatalf("%v: %s%s", err, out, said)
		}
		return doc
	}
	if got := timing("app:1").Timing; got.FirstByte < delay.Seconds() || got.Bytes < 100_000 || got.Sampled {
		t.Errorf("got %+v, want the earlier pull with %v until the first byte", got, delay)
	}
	if got := timing("app:never-pulled").Timing; !got.Sampled || got.Bytes < 100_000 || got.Bytes > 150_000 {
		t.Errorf("got %+v, want a sample of this image's layer alone", got)
	}
}

func TestHelpHasGroupsAndOwnFlagsFirst(t *testing.T) {
	overview := succeeds(t, "help")
	for _, cmd := range rootCmd().Commands() {
		if cmd.GroupID == "" || !strings.Contains(overview, "\n  "+cmd.Name()+" ") {
			t.Errorf("%s is in no group of:\n%s", cmd.Name(), overview)
		}
	}
	help := succeeds(t, "help", "show")
	order := []int{0}
	for _, flag := range []string{"--sbom  ", "--server URL  ", "--config FILE  "} {
		order = append(order, strings.Index(help, flag))
	}
	if !slices.IsSorted(order) {
		t.Errorf("want the command's own flags before the shared ones:\n%s", help)
	}
}

func TestNoCommandHidesAHelpTopic(t *testing.T) {
	root := rootCmd()
	for _, topic := range cli.HelpTopics {
		if slices.ContainsFunc(root.Commands(), func(c *cobra.Command) bool { return c.Name() == topic.Name || slices.Contains(topic.Also, c.Name()) }) {
			t.Errorf("the topic %s is hidden by a command", topic.Name)
		}
	}
}
