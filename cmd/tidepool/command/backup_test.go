package command

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// builds are tags in the order of their pushes, which is not that of their names.
var builds = []string{"f1", "e2", "d3", "c4", "b5"}

func (s *retaining) pushBuilds(from, to int) {
	for n := from; n <= to; n++ {
		s.push(byCount, builds[n-1], tinyImage(n))
		s.push("apps.test/other", "latest", tinyImage(n))
	}
}

func TestRestoreKeepsPushOrderAndNewerTags(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	clock := newCalendar()
	running := startRetaining(t, clock, 1, origintest.New(), "")
	running.pushBuilds(1, 3)
	file := running.export("--pushed")
	running.pushBuilds(4, 5)

	empty := startRetaining(t, clock, 1, origintest.New(), "")
	empty.run("import", file)
	empty.pushBuilds(4, 5)
	awaitRetention(0, running, empty)
	empty.wantTags(byCount, "b5", "c4", "d3", "e2", "f1") // retention periods start again

	if code, output := running.try("import", file); code != 3 || !strings.Contains(output, "--as-newest") {
		t.Errorf("exit code %d, want 3 and how to move latest back: %s", code, output)
	}
	awaitRetention(1, running, empty)
	for _, s := range []*retaining{running, empty} {
		s.wantTags(byCount, "b5", "c4", "d3")
		s.wantImage("apps.test/other", "latest", tinyImage(5))
	}
	running.run("import", file, "--as-newest")
	running.wantImage("apps.test/other", "latest", tinyImage(3))
}

func TestBackupWithoutPushTimesDisplacesNoTag(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := startRetaining(t, newCalendar(), 1, origintest.New(), "")
	s.pushBuilds(1, 3)
	marked, err := os.ReadFile(s.export("--pushed"))
	s.must(err)
	file := fileWith(t, strings.Replace(string(marked), `"backup":`, `"unused":`, 1)) // as 1.0.0 wrote it
	s.pushBuilds(4, 5)
	for _, tag := range builds[:2] {
		s.request(http.MethodDelete, s.url(byCount, "manifests/"+tag), nil)
	}
	if code, output := s.try("import", file); code != 3 || !strings.Contains(output, "--as-newest") {
		t.Errorf("exit code %d, want 3 and how to move latest back: %s", code, output)
	}
	awaitRetention(1, s)
	for n := 3; n <= 5; n++ {
		s.wantImage(byCount, builds[n-1], tinyImage(n))
	}
	s.wantImage("apps.test/other", "latest", tinyImage(5))
}

func TestRecalledImagesAreRestoredOnlyWithTheirRecalls(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "apps.test/other"
	clock := newCalendar()
	s := startRetaining(t, clock, 1, origintest.New(), "")
	good := tinyImage(1)
	bad := tinyImage(2)
	sbom := origintest.BuildArtifact(good.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("forged")))
	s.push(app, "1", good)
	s.push(app, "", sbom)
	s.push(app, "latest", good)
	s.push(app, "latest", bad)
	s.run("recall", "-y", "--because", "a test", app+"@"+bad.Top.Digest.String(), app+"@"+sbom.Top.Digest.String())
	onlyPushed := filepath.Join(t.TempDir(), "pushed.tar")
	if code, output := s.try("export", "--pushed", "-o", onlyPushed); code != 3 {
		t.Errorf("exit code %d, want 3 for the recalled images: %s", code, output)
	}
	complete := s.export("--backup")
	succeeds(t, "verify", complete)

	restored := startRetaining(t, clock, 1, origintest.New(), "")
	code, output := restored.try("import", complete)
	if code != 2 || !strings.Contains(output, "--decisions=false") || restored.pulled(app, "1") != "404" {
		t.Errorf("exit code %d, want 2, no image, and both ways to continue: %s", code, output)
	}
	restored.run("import", onlyPushed)
	restored.wantImage(app, "1", good)
	if code, output := restored.try("import", complete, "--decisions=false"); code != 3 || restored.pulled(app, bad.Top.Digest.String()) != "404" {
		t.Errorf("exit code %d, want 3 and no recalled image: %s", code, output)
	}
	restored.run("import", complete, "--decisions")
	restored.wantImage(app, "latest", good)
	restored.run("recall", "-y", "--undo", app+"@"+bad.Top.Digest.String())
	restored.run("import", complete, "--decisions")
	restored.wantImage(app, "latest", bad)

	restored.run("recall", "-y", "--undo", app+"@"+sbom.Top.Digest.String())
	restored.run("import", restored.export("--backup")) // lifted recalls need no decision
}

func TestRestoreSendsWhatIsCollectedMeanwhile(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "apps.test/other"
	spec := tinySpec(1)
	spec.Platforms = []string{"linux/amd64", "linux/arm64"}
	index := origintest.Build(spec)
	single := tinyImage(2)
	clock := newCalendar()
	objects := newMemoryBucket(t, clock.now)
	s := startRetaining(t, clock, 1, origintest.New(), objects.config("one"))
	s.push(app, "index", index)
	s.push(app, "single", single)
	file := s.export("--backup")

	layer := single.Variants[0].Layers[0].Digest.Hex()
	for part, key := range map[string]string{
		"platform": "repos/" + app + "/-/manifests/sha256-" + index.Variants[0].Manifest.Digest.Hex(),
		"layer":    "blobs/sha256/" + layer[:2] + "/" + layer,
	} {
		t.Run(part, func(t *testing.T) {
			bucket := objects.clone(t)
			site := startRetaining(t, clock, 1, origintest.New(), bucket.config("one"))
			bucket.deleteOnceRead(key)
			site.run("import", file)
			if !bucket.has(key) {
				t.Errorf("after the restore, the bucket lacks %s", key)
			}
			site.wantImage(app, "index", index)
			site.wantImage(app, "single", single)
		})
	}
}

func TestBackupStreamsAndNeedsOnlyAToken(t *testing.T) {
	testenv.Slow(t)
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	const app = "apps.test/app"
	conf := fmt.Sprintf("upstreams: {apps.test: {type: hosted}}\naccess: {tokens: '%s', audit: '%s', rules: [{who: 'token:all', may: [admin, pull, "+
		"push]}, {who: 'token:admin', may: [admin]}, {who: 'token:ci', may: [pull, push]}]}", fileWith(t, ""), fileWith(t, ""))
	token := map[string]string{}
	for _, name := range []string{"all", "admin", "ci"} {
		token[name] = "--token-file=" + fileWith(t, succeeds(t, "token", "create", "--name", name, "--config", fileWith(t, conf)))
	}
	o := origintest.New()
	pinned := o.PutImage(repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 600 << 10, Form: origintest.Raw}}})
	original := startRetaining(t, newCalendar(), 1, o, "")
	original.push(app, "1", tinyImage(1))
	original.run("pin", "app:1")
	file := original.export("--backup")

	to := "--server=" + running(t, origintest.Serve(t, origintest.New()).URL, conf).AdminAddr.String()
	if code, _, said := typed(t, "import", file, "--decisions", to, token["ci"]); code != 1 || !strings.Contains(said, "admin") {
		t.Errorf("--decisions without the admin permission: exit code %d, want 1: %s", code, said)
	}
	stdin := os.Stdin
	defer func() { os.Stdin = stdin }()
	piped, err := os.Open(file)
	original.must(err)
	defer piped.Close()
	os.Stdin = piped
	succeeds(t, "import", "-", "--decisions", to, token["all"])
	for flag, want := range map[string]*origintest.Image{"--pushed": tinyImage(1), "--backup": pinned} {
		stream := succeeds(t, "export", flag, "-o", "-", token["all"])
		succeeds(t, "verify", fileWith(t, stream))
		blob := string(want.Blobs[len(want.Blobs)-1].Content.Bytes())
		if !strings.Contains(stream, blob) || len(stream)%512 != 0 {
			t.Errorf("%s: standard output should be a tar archive with the image, and nothing else", flag)
		}
		if code, out, _ := typed(t, "export", flag, "-o", "-", token["admin"]); code == 0 || strings.Contains(out, blob) {
			t.Errorf("%s without the pull permission: exit code %d, want a failure and no content", flag, code)
		}
	}
}

func TestServersWithOneBucketShareListsButNotRollbacks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	clock := newCalendar()
	objects := newMemoryBucket(t, clock.now)
	o := origintest.New()
	a := startRetaining(t, clock, 1, o, objects.config(""))
	good := o.PutImage(repo, "1", tinySpec(8))
	a.wantImage(repo, "1", good)
	bad := o.PutImage(repo, "1", tinySpec(9))
	a.run("tag", "app@"+good.Top.Digest.String(), "1")
	a.pushBuilds(1, 3)
	a.run("warm", "--list", "prod", "app:1", "unknown.test/renamed@"+tinyImage(1).Top.Digest.String())

	b := startRetaining(t, clock, 1, o, objects.config(""))
	a.stop()
	b.run("warm", "--list", "prod", byCount+":d3")
	b.pushBuilds(4, 5)
	awaitRetention(10, b)
	b.wantTags(byCount, "b5", "c4", "d3", "f1")
	b.wantImage(repo, "1", bad)
}

func TestNewDiskLearnsDecisionsWhenItsBucketIsBack(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	clock := newCalendar()
	objects := newMemoryBucket(t, clock.now)
	o := origintest.New()
	s := startRetaining(t, clock, 1, o, objects.config("one"))
	names := []pulledName{{repo, "kept"}, {repo, "deleted"}, {"team/revoked", "1"}}
	for n, name := range names {
		img := o.PutImage(name.repo, name.reference, tinySpec(n))
		s.wantImage(name.repo, name.reference, img)
		for _, part := range append(img.Blobs, img.Top) {
			s.await("the upload", func() bool { return objects.has(part.Digest.Hex()+"/docker.io") || objects.has("-"+part.Digest.Hex()) })
		}
	}
	o.When(origintest.Ref("deleted")).Status(http.StatusNotFound)
	o.When(origintest.Repo("team/revoked")).Status(http.StatusForbidden)
	s.answers(names)
	s.stop()

	down := origintest.New()
	down.When().Status(http.StatusServiceUnavailable)
	objects.isDown.Store(true)
	s = startRetaining(t, clock, 1, down, objects.config("one"))
	_, health := s.request(http.MethodGet, fmt.Sprintf("http://%s/healthz?verbose", s.next().AdminAddr), nil)
	for _, text := range []string{s.run("recall"), s.run("status"), string(health)} {
		if !strings.Contains(text, "unknown") || !strings.Contains(text, "recalls") {
			t.Errorf("this should say that recalls are unknown: %s", text)
		}
	}
	objects.isDown.Store(false)
	s.await("the bucket", func() bool { return !strings.Contains(s.run("status"), "unknown so far") })
	s.wantImage(repo, "kept", tinyImage(0))
	for _, name := range append(names[1:], pulledName{"team/revoked", tinyImage(2).Top.Digest.String()}) {
		if got := s.pulled(name.repo, name.reference); strings.HasPrefix(got, "sha256:") {
			t.Errorf("%s is served in the outage, although its registry had withdrawn it", name)
		}
	}
}

func TestManualPrintsTheKindsOfState(t *testing.T) {
	yes := map[bool]string{true: "yes", false: "no"}
	scopes := map[shared.Scope]string{shared.NotInBucket: "no", shared.OwnInstance: "per instance", shared.AllInstances: "yes",
		shared.IfCached: "with `cached`"}
	var reaches []string // kinds that travel equally far share a row
	kinds := map[string][]string{}
	for _, k := range shared.Kinds {
		reach := fmt.Sprintf("%s | %s | %s | %s", yes[k.Members], scopes[k.Bucket], yes[k.Backup], yes[k.Sites])
		if kinds[reach] == nil {
			reaches = append(reaches, reach)
		}
		kinds[reach] = append(kinds[reach], k.What)
	}
	table := "| State | Other members | Bucket | Backup | Connected sites |\n|---|---|---|---|---|\n"
	for _, reach := range reaches {
		table += fmt.Sprintf("| %s | %s |\n", strings.Join(kinds[reach], "; "), reach)
	}
	if page, err := os.ReadFile(repoRoot + "docs/reference/behavior.md"); err != nil || !strings.Contains(string(page), table+"\n") {
		t.Errorf("docs/reference/behavior.md (%v) should have this table:\n%s", err, table)
	}
}

func TestRollbackAppliesUntilItIsRecoveredOrReleased(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	clock := newCalendar()
	objects := newMemoryBucket(t, clock.now)
	uncached := strings.Replace(objects.config("one"), "cached: true", "cached: false", 1)
	o := origintest.New()
	s := startRetaining(t, clock, 1, o, uncached)
	good := o.PutImage(repo, "1", tinySpec(1))
	s.wantImage(repo, "1", good)
	bad := o.PutImage(repo, "1", tinySpec(2))
	s.run("tag", "app@"+good.Top.Digest.String(), "1")
	s.stop()

	o.When(origintest.Of(good.Blobs[0].Digest)).Status(http.StatusNotFound)
	s = startRetaining(t, clock, 1, o, uncached)
	s.await("the bucket", func() bool { return !strings.Contains(s.run("status"), "unknown so far") })
	if !good.Top.Digest.Names(s.get(repo, "manifests", "1")) {
		t.Error("the tag should point to the earlier image, although that is incomplete")
	}
	s.await("advice in /healthz", func() bool {
		_, health := s.request(http.MethodGet, fmt.Sprintf("http://%s/healthz?verbose", s.next().AdminAddr), nil)
		if strings.Contains(string(health), repo) {
			t.Fatalf("want no image's name in /healthz: %s", health)
		}
		return strings.Contains(string(health), "tag --release")
	})
	if status := s.run("status", "--json"); !strings.Contains(status, "recovered yet: docker.io/"+repo) {
		t.Errorf("want the unrecovered image's name in the status: %s", status)
	}
	s.run("tag", "--release", "app:1")
	s.wantImage(repo, "1", bad)
}

func TestCallersContentEntersNeitherBucketNorBackup(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	clock := newCalendar()
	objects := newMemoryBucket(t, clock.now)
	o := origintest.New()
	img := o.PutImage(repo, "1", tinySpec(1))
	conf := objects.config("one") + "upstreams: {docker.io: {access: caller, access_if_down: 1d}}"
	s := &retaining{simSite: startSite(t, clock.now, 1, "1GiB", origintest.Serve(t, o).URL, conf), clock: clock}
	s.wantImage(repo, "1", img)
	s.try("pin", "app:1")
	s.try("tag", "app@"+img.Top.Digest.String(), "2")
	s.try("warm", "--list", "prod", "app:1")
	written, err := os.ReadFile(s.export("--backup"))
	s.must(err)
	path := backup.ContentURL(content.Ref{Registry: "docker.io", Repo: repo}.Blob(img.Blobs[0].Digest), 0)
	if status, _ := s.request(http.MethodGet, "http://"+s.next().AdminAddr.String()+path, nil); status != http.StatusNotFound {
		t.Errorf("the admin API responds with %d for a caller's blob, want 404", status)
	}
	s.stop()
	for _, trace := range []string{repo, img.Top.Digest.Hex(), img.Blobs[0].Digest.Hex()} {
		if objects.has(trace) || strings.Contains(string(written), trace) {
			t.Errorf("the bucket or the backup mentions %s", trace)
		}
	}
}

func TestRestoredTagsOfClientsStillWin(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "docker.io/team/app"
	hub, clock := origintest.New(), newCalendar()
	theirs, ours := tinyImage(1), tinyImage(2)
	hub.Put("team/app", "pushed", theirs)
	hub.Put("team/app", "imported", theirs)
	start := func() *retaining {
		const config = "upstreams: {docker.io: {push: true}}\ntags: [{fresh: never}]\n"
		return &retaining{simSite: startSite(t, clock.now, 1, "1GiB", origintest.Serve(t, hub).URL, config), clock: clock}
	}
	s := start()
	s.push(app, "pushed", ours)
	if status, body := s.request(http.MethodPut, s.url(app, "manifests/imported"), ours.Top.Content.Bytes(), content.ImportHeader, "1"); status != 201 {
		t.Fatalf("the import gets %d: %s", status, body)
	}

	restored := start()
	restored.run("import", s.export("--backup"))
	clock.skip(time.Minute)
	restored.wantImage(app, "pushed", ours)
	restored.wantImage(app, "imported", theirs)
}

func TestBackupHasTheLastCopyOfAKeptImage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "docker.io/team/app"
	for _, members := range []int{1, 3} {
		hub, clock := origintest.New(), newCalendar()
		start := func(members int) *retaining {
			const config = "tags: [{fresh: never, on_delete: keep}]\n"
			return &retaining{simSite: startSite(t, clock.now, members, "1GiB", origintest.Serve(t, hub).URL, config), clock: clock}
		}
		s := start(members)
		kept, cached := tinyImage(1), tinyImage(2)
		for tag, image := range map[string]*origintest.Image{"kept": kept, "cached": cached} {
			hub.Put("team/app", tag, image)
			s.wantImage(app, tag, image)
		}
		hub.Untag("team/app", "kept")
		hub.Delete("team/app", kept.Top.Digest)
		clock.skip(time.Minute)
		eventually(t, "every member lists the tag as deleted upstream", func() bool {
			s.wantImage(app, "kept", kept)
			return !slices.ContainsFunc(s.members, func(m *server.Server) bool {
				return ask[health.Status](t, "status", "--server", m.AdminAddr.String()).Vanished == nil
			})
		})
		file := s.export("--backup")

		hub.When().Status(http.StatusNotFound)
		restored := start(1)
		restored.run("import", file, "--decisions")
		restored.wantImage(app, "kept", kept)
		if got := restored.pulled(app, "cached"); got == cached.Top.Digest.String() {
			t.Errorf("an image that its registry still had is in the backup: %s", got)
		}
	}
}

// Clients could once push such manifests, and imports still can.
func TestBackupHasManifestsWithInvalidDescriptors(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "apps.test/other"
	clock := newCalendar()
	s := startRetaining(t, clock, 1, origintest.New(), "")
	s.push(app, "1", tinyImage(1))
	odd := map[string]string{
		"layer":   strings.Replace(string(tinyImage(1).Top.Content.Bytes()), `"layers":[`, `"layers":[{"digest":"sha256:xyz","size":1},`, 1),
		"index":   `{"schemaVersion":2,"manifests":[{"digest":"sha256:xyz","size":1}]}`,
		"crowded": `{"schemaVersion":2,"layers":[` + strings.Repeat("{},", content.MaxDescriptors) + `{}]}`,
	}
	for tag, text := range odd {
		status, body := s.request(http.MethodPut, s.url(app, "manifests/"+tag), []byte(text), content.ImportHeader, "1")
		if status != http.StatusCreated || text == string(tinyImage(1).Top.Content.Bytes()) {
			t.Fatalf("%s is unchanged, or gets %d: %s", tag, status, body)
		}
	}
	for _, flag := range []string{"--backup", "--pushed"} {
		restored := startRetaining(t, clock, 1, origintest.New(), "")
		restored.run("import", s.export(flag))
		for tag, text := range odd {
			if _, body := restored.request(http.MethodGet, restored.url(app, "manifests/"+tag), nil); string(body) != text {
				t.Errorf("%s: %s is restored as %.300s", flag, tag, body)
			}
		}
	}
	for _, line := range [][]string{{"export", "-o", filepath.Join(t.TempDir(), "a.tar")}, {"pin"}} {
		if code, output := s.try(append(line, app+":layer")...); code == 0 || !strings.Contains(output, "sha256:xyz") {
			t.Errorf("%s: exit code %d, want a failure, because the image cannot be pulled: %s", line[0], code, output)
		}
	}
}
