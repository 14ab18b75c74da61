package command

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/manage"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/tags"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// commandRow is a command line and what must be true after it. $NAME stands for a value of the test, such as an image's digest.
type commandRow struct {
	before    func(*operatedSite)
	line      string
	code      int
	want      string // a regular expression for stdout and stderr, in which . also matches a newline
	inCluster string // replaces want at a member
	lacks     string // a regular expression that must not match
	settles   bool   // the output follows the last pull with a delay
	then      string // "IMAGE $DIGEST" or "IMAGE fails": the result of a pull after the command
	lags      bool   // that pull may get the previous result, which a member keeps for a second
}

// deployedRows run in order, on the site that stock has filled.
var deployedRows = []commandRow{
	{line: "health", want: `^ok`},
	{line: "status", want: `pulls +docker.io +site +199 of 200 +ok.*user:ann .*2 of 2 images in use`, settles: true},
	{line: "ring", code: failed, want: `not in a cluster`, inCluster: `m0 .*ready.*m1 .*ready.*m2 .*ready`},
	{line: "ls", want: `apps.corp/app:1 .*pushed.*docker.io/library/app:1 .*linux/amd64.*cached.*registry.corp/db:1 `, settles: true},
	{line: "ls --since 1h", want: `docker.io/library/app:1@$APP`, lacks: `apps.corp`, settles: true},
	{line: "show app:1", want: `$APP.*linux/amd64.*$LAYER.*linux/arm64.*not cached.*Pulled by.* ann `, settles: true},
	{line: "show registry.corp/db:1", want: `$DB.*Pulled by.* ann `, settles: true},
	{line: "why $HOST/library/app:1", want: `clients get: +$APP`},
	{line: "show old.corp/app:1", want: `$OURS`},
	{line: "show all/library/app:1", want: `$APP.*Pulled by.* ann `},
	{line: "show all/app:1", want: `$OURS`},
	{line: "history app:1", want: `^IMAGE[^\n]*\ndocker.io/library/app:1 [^\n]*$APP +yes\n$`},
	{line: "history tool:1", code: failed, want: `has never been requested`},
	{line: "why app:1", want: `clients get: +$APP`},
	{line: "why app:1 --outage --platform linux/amd64", want: `clients get: +$APP`},
	{line: "report", want: `2 pulls went to upstreams.*docker.io/library/app .*registry.corp/db .*dev .*user ann`, settles: true},
	{line: "doctor", want: `ok .*server.*docker.io.*registry.corp`, lacks: `ERROR`},
	{line: "doctor app:1", want: `pull docker.io/library/app:1.*Where the time went`, lacks: `ERROR`},
	{line: "doctor registry.corp/db:1", want: `pull registry.corp/db:1: its manifest is denied without credentials`, lacks: `ERROR`},
	{line: "doctor --request $REQUEST", want: `library/none.*404`, settles: true},
	{line: "debug -o -", want: `config.txt.*apps.corp.*status.json.*"upstreams".*metrics.txt.*tidepool_`, lacks: `warning: |the site's password`},
	{line: "setup podman", want: `curl .*https://localhost:\d+/setup/podman.*leaves out registry.corp, because`},
	{line: "debug --log-level debug", want: `the log level is debug`},
	{line: "reload", want: `^configuration reloaded\n$`, inCluster: `^(m\d: configuration reloaded\n){3}$`},

	{line: "warm tool:1 --dry-run", want: `docker.io: this costs 2 pulls`},
	{line: "pin tool:1 registry.corp/db:1", want: `2 images: 1 fetched .* 0 failed`},
	{line: "pin", want: `library/tool:1 .*yes.*registry.corp/db:1 .*yes`},
	{line: "warm all/library/tool:1 old.corp/app:1", want: `2 unchanged, 0 failed`},
	{line: "warm app:1 registry.corp/db:1 --list prod --platform linux/amd64", want: `prod.* 2 images`},
	{line: "purge tool:1 --yes", code: failed, want: `unpin it first`},
	{line: "unpin tool:1", want: `docker.io/library/tool:1: unpinned`},
	{line: "purge tool:1 --yes", want: `docker.io/library/tool:1.*removed`, inCluster: `2 other members notified`, lacks: `nothing matched`},
	{line: "ls", want: `library/app:1`, lacks: `tool`},
	{line: "offline", want: `is off`},
	{line: "offline on none.test", code: failed, want: `no upstream`},
	{line: "offline on docker.io", want: `on for docker.io`, then: "docker.io/library/tool:1 fails"},
	{line: "refresh app:1", code: failed, want: `offline mode`},
	{line: "offline off docker.io", want: `is off`},
	{line: "offline on", want: `all upstreams`, then: "docker.io/library/tool:1 fails"},
	{line: "offline", want: `all upstreams`, then: "docker.io/library/app:1 $APP"},
	{line: "offline off", want: `is off`, then: "docker.io/library/tool:1 $TOOL"},

	{before: moveTag, line: "refresh app:1", want: `$NEXT`, then: "docker.io/library/app:1 $NEXT"},
	{line: "refresh all/library/app:1", want: `library/app:1: unchanged.*$NEXT`},
	{line: "history all/library/app:1", want: `$NEXT.*$APP`},
	{line: "tag app@$APP 1", want: `$APP`, then: "docker.io/library/app:1 $APP"},
	{line: "tag --release app:1", want: `follows its upstream again`, then: "docker.io/library/app:1 $NEXT"},
	{line: "recall app:1 --because CVE-1 --yes", want: `$NEXT.* ann `, then: "docker.io/library/app:1 $APP"},
	{line: "recall", want: `ops +CVE-1 +docker.io/library/app@$NEXT`},
	{line: "recall --undo app@$NEXT --yes", want: `no longer recalled`, then: "docker.io/library/app:1 $NEXT", lags: true},
	{line: "admit new/app:1 --dry-run", want: `$NEW.*pulls fail`, then: "docker.io/new/app:1 fails"},
	{line: "admit new/app:1 --because urgent", want: `$NEW is admitted`, then: "docker.io/new/app:1 $NEW"},
	{line: "tag apps.corp/app:1 stable", want: `$OURS`, then: "all/app:stable $OURS"},

	{line: "inventory -o -", want: `$OURLAYER`},
	{line: "export -o $DIR/site.tar apps.corp/app:1 registry.corp/db:1 app:1", want: `3 images`, lacks: `warning`},
	{line: "export --backup -o $DIR/backup.tar", want: `2 images.*1 pinned`, lacks: `warning`},
	{line: "export --pushed -o $DIR/pushed.tar", want: `2 images`, lacks: `warning`},
	{line: "delete apps.corp/app@$OURS --yes", want: `apps.corp/app +1, stable`, then: "apps.corp/app:1 fails"},
	{line: "import $DIR/backup.tar --decisions", want: `2 imported .* 0 failed`, lacks: `warning`, then: "apps.corp/app:stable $OURS"},
	{line: "delete old.corp/app:1 --yes", want: `keeps the tags stable`, then: "apps.corp/app:1 fails"},
	{line: "import $DIR/site.tar", want: `3 imported .* 0 failed`, lacks: `warning`, then: "apps.corp/app:1 $OURS"},
}

// nextImage replaces library/app:1 on Docker Hub.
var nextImage = origintest.Build(origintest.Spec{Seed: 4, Platforms: []string{"linux/amd64", "linux/arm64"}})

func moveTag(s *operatedSite) { s.Hub.Put("library/app", "1", nextImage) }

// needNoServer says why the other commands have no row.
var needNoServer = map[string]string{
	"serve":               "it is the server",
	"demo":                "it starts a server of its own",
	"config":              "it reads files",
	"credential-provider": "it answers the kubelet from its input",
	"bucket":              "it reads the object store directly",
	"access":              "it evaluates the configuration file",
	"passwd":              "it writes a file",
	"token":               "it writes a file",
	"cert":                "it writes files",
	"verify":              "it reads a bundle",
	"diff":                "it reads two bundles",
	"version":             "it prints a text",
	"man":                 "it prints a text",
}

func TestEveryCommandHasADeployedRowOrAReason(t *testing.T) {
	hasRow := map[string]bool{}
	for _, row := range deployedRows {
		cmd, _, _ := rootCmd().Find(strings.Fields(row.line))
		hasRow[cmd.CommandPath()] = true
	}
	var check func(cmd *cobra.Command, reason string)
	check = func(cmd *cobra.Command, reason string) {
		switch path := cmd.CommandPath(); {
		case hasRow[path] && reason != "":
			t.Errorf("%s has a row, so remove it from needNoServer", path)
		case hasRow[path], cmd.HasSubCommands():
		case reason == "" || cmd.Flag("server") != nil:
			t.Errorf("%s needs a row in deployedRows, or a reason in needNoServer if it has no --server", path)
		}
		for _, child := range cmd.Commands() {
			check(child, reason)
		}
	}
	for _, cmd := range rootCmd().Commands() {
		check(cmd, needNoServer[cmd.Name()])
	}
}

func TestCommandsWorkOnADeployedSite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, members := range map[string]int{"one server": 1, "at a member": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newOperatedSite(t, members)
			s.publish("library/first", 20)
			for range s.Members { // before any member knows the rate limit
				if pulls := s.estimate("first:1"); pulls != 2 {
					t.Errorf("the first estimate is %d pulls, want 2", pulls)
				}
			}
			values := s.stock()
			for _, row := range deployedRows {
				s.check(row, values)
			}
			s.checkPredictions()
		})
	}
}

// stock publishes, pushes and pulls the images of deployedRows, and returns the values that the rows refer to.
func (s *operatedSite) stock() *strings.Replacer {
	app := s.publish("library/app", 1)
	db := s.Private.PutImage("db", "1", origintest.Spec{Seed: 2})
	ours := s.push("apps.corp/app:1", 3)
	for _, image := range []string{"docker.io/library/app:1", "registry.corp/db:1"} {
		if s.pull(s.nextMember(), image) == "" {
			s.T.Fatalf("the pull of %s fails", image)
		}
	}
	failure, _ := s.send(s.nextMember(), http.MethodGet, "docker.io/library/none/manifests/1", "", nil)
	return strings.NewReplacer(
		"$DIR", s.Dir, "$HOST", deployed.VirtualName, "$REQUEST", failure.Header.Get("X-Request-Id"),
		"$APP", app.Top.Digest.String(), "$LAYER", app.Variants[0].Layers[0].Digest.String(), "$DB", db.Top.Digest.String(),
		"$OURS", ours.Top.Digest.String(), "$OURLAYER", ours.Variants[0].Layers[0].Digest.Hex(),
		"$NEXT", nextImage.Top.Digest.String(),
		"$TOOL", s.publish("library/tool", 5).Top.Digest.String(),
		"$NEW", s.publish("new/app", 6).Top.Digest.String(),
	)
}

// aboutTestVariable matches the warnings about variables that are meant for the tests. The commands run in this process, and so see them too.
var aboutTestVariable = regexp.MustCompile(`warning: unknown variable TIDEPOOL_.*\n`)

func (s *operatedSite) check(row commandRow, values *strings.Replacer) {
	t := s.T
	if row.before != nil {
		row.before(s)
	}
	if len(s.Members) > 1 && row.inCluster != "" {
		row.code = 0
		row.want = row.inCluster
	}
	matches := func(pattern, text string) bool {
		return regexp.MustCompile("(?s)" + values.Replace(pattern)).MatchString(text)
	}
	var code int
	var output, said string
	isAsWanted := func() bool {
		var out string
		code, out, said = s.run(strings.Fields(values.Replace(row.line))...)
		output = aboutTestVariable.ReplaceAllString(unzipped(out), "") + said
		return code == row.code && matches(row.want, output) && (row.lacks == "" || !matches(row.lacks, output))
	}
	if ok := isAsWanted() || row.settles && soon(isAsWanted); !ok {
		t.Errorf("%s: got exit code %d, want %d with %q and without %q:\n%.5000s\nstderr: %s", row.line, code, row.code, row.want, row.lacks, output, said)
	}
	if image, want, ok := strings.Cut(values.Replace(row.then), " "); ok {
		m := s.nextMember()
		var got string
		isPulled := func() bool {
			got = cmp.Or(s.pull(m, image), "fails")
			return got == want
		}
		if ok := isPulled() || row.lags && soon(isPulled); !ok {
			t.Errorf("after %s, the result of a pull of %s is %q, want %q", row.line, image, got, want)
		}
	}
}

// unzipped returns the content of a text that is compressed with gzip, and any other text as it is.
func unzipped(text string) string {
	archive, err := gzip.NewReader(strings.NewReader(text))
	if err != nil {
		return text
	}
	content, _ := io.ReadAll(archive) // The row fails if a part is missing.
	return string(content)
}

// soon reports whether something that the server does in the background happens in time. The caller then says what it saw instead.
func soon(done func() bool) bool {
	ticks := time.Tick(50 * time.Millisecond)
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); <-ticks {
		if done() {
			return true
		}
	}
	return false
}

// checkPredictions compares why, show and warm's estimate with what follows, for each kind of name and each state of the cache.
func (s *operatedSite) checkPredictions() {
	s.publish("library/cold", 10)
	s.publish("library/virtual", 11)
	s.Hub.PutImage("library/single", "1", origintest.Spec{Seed: 12})
	s.publish("new/quarantined", 13)
	s.Private.PutImage("base/os", "1", origintest.Spec{Seed: 14})
	s.push("apps.corp/web:1", 15)
	for _, image := range []string{
		"docker.io/library/cold:1", "all/library/virtual:1", "docker.io/library/single:1", "docker.io/new/quarantined:1",
		"docker.io/library/missing:1", "apps.corp/base/os:1", "old.corp/web:1", "apps.corp/missing:1",
	} {
		s.predictPull(image) // uncached
		s.predictPull(image) // with one platform cached
		s.predictWarm(image)
		s.predictPull(image) // complete
	}
}

// decode runs a command that prints JSON.
func (s *operatedSite) decode(doc any, line ...string) (code int, said string) {
	code, out, said := s.run(append(line, "--json")...)
	if err := json.Unmarshal([]byte(out), doc); code == 0 && err != nil {
		s.T.Fatalf("%q: %v in %s", line, err, out)
	}
	return code, said
}

// estimate returns the pulls that warm announces.
func (s *operatedSite) estimate(args ...string) (pulls int) {
	var doc manage.Warmed
	if code, said := s.decode(&doc, append([]string{"warm", "--dry-run"}, args...)...); code != 0 {
		s.T.Errorf("warm --dry-run %q: got exit code %d, want 0: %s", args, code, said)
	}
	for _, cost := range doc.Costs {
		pulls += cost.Pulls
	}
	return pulls
}

func (s *operatedSite) predictPull(image string) {
	t := s.T
	before := s.spentPulls()
	var why tags.Explanation
	if code, said := s.decode(&why, "why", image, "--platform", "linux/amd64"); code != 0 {
		t.Errorf("why %s: got exit code %d, want 0: %s", image, code, said)
	}
	estimate := s.estimate(image, "--platform", "linux/amd64")
	if spent := s.spentPulls() - before; spent != 0 {
		t.Errorf("%s: why and warm --dry-run spent %d pulls, want none", image, spent)
	}
	var shown manage.ShownImage
	_, showError := s.decode(&shown, "show", image)
	pulled := s.pull(s.nextMember(), image)
	if why.Digest != pulled {
		t.Errorf("%s: the pull got %q, but why predicted %+v", image, pulled, why)
	}
	if digest := shown.Digest; digest != pulled {
		t.Errorf("%s: the pull got %q, but show predicted %q: %s", image, pulled, digest, showError)
	}
	if spent := s.spentPulls() - before; spent != estimate {
		t.Errorf("%s: show and the pull spent %d pulls, but warm estimated %d", image, spent, estimate)
	}
}

func (s *operatedSite) predictWarm(image string) {
	estimate := s.estimate(image)
	before := s.spentPulls()
	_, out, said := s.run("warm", image)
	if spent := s.spentPulls() - before; spent != estimate {
		s.T.Errorf("warm %s spent %d pulls, but estimated %d: %s%s", image, spent, estimate, out, said)
	}
}
