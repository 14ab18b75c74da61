package command

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestCommandsExplainThemselves runs commands as people type them against a server that has app:1 and app:2.
func TestCommandsExplainThemselves(t *testing.T) {
	o := origintest.New()
	s := running(t, origintest.Serve(t, o).URL, "aliases: [{from: old.test/**, to: docker.io/**}]")
	for seed, tag := range []string{"1", "2"} {
		img := o.PutImage(repo, tag, origintest.Spec{Seed: uint64(seed), Layers: []origintest.Layer{{Size: 10_000, Form: origintest.Raw}}})
		pull(t, s, tag, img)
		pull(t, s, tag, img)
	}
	from := "--from=http://" + s.Addr.String()
	o.Forget()
	for _, c := range []struct {
		line []string
		code int
		says string
	}{
		{[]string{"purge", "app", "--yes"}, 0, `^docker.io/library/app:latest: nothing matched; 'app:\*' means every tag`},
		{[]string{"purge", "app:3", "app:1", "--dry-run"}, 0, `app:1 +1 .*\n.*app:3: nothing matched; 'app:\*'`},
		{[]string{"purge", "other:*", "--yes"}, 0, `^docker.io/library/other:\*: nothing matched\n$`},
		{[]string{"purge", "'app:*'", "--dry-run"}, 0, `app:\* +2 `}, // cmd.exe passes the quotes on

		{[]string{"report", "--since", "1w"}, 0, `In the last 7 days, .* KiB at upstreams`},
		{[]string{"report", "--since", "1w3d"}, 0, `In the last 10 days`},
		{[]string{"report", "--since", "36h"}, 0, `In the last 2 days`},
		{[]string{"report", "--since", "3"}, 0, `In the last 3 days`},
		{[]string{"report", "--since", "5w"}, misused, `from 1d to 30d`},
		{[]string{"report", "--since", "forever"}, misused, `from 1d to 30d`},

		{[]string{"delete", from, "app:1"}, failed, `tidepool purge to remove it`},
		{[]string{"delete", from, "app:1", "--dry-run"}, failed, `tidepool purge to remove it`},
		{[]string{"delete", from, "old.test/library/app:1"}, failed, `tidepool purge to remove it`},
		{[]string{"delete", from, "app@sha256:" + strings.Repeat("a", 64)}, failed, `tidepool purge to remove it`},

		{[]string{"ls", "docker pull app:2"}, 0, `app:2 `},
		{[]string{"history", `"app:2"`}, 0, `sha256:`},
	} {
		if code, out, said := typed(t, c.line...); code != c.code || !regexp.MustCompile(c.says).MatchString(out+said) {
			t.Errorf("%q: exit %d, want %d and %s:\n%s%s", c.line, code, c.code, c.says, out, said)
		}
	}
	if n := o.Count(origintest.Method(http.MethodGet)) + o.Count(origintest.Method(http.MethodHead)); n > 0 {
		t.Errorf("these commands made %d upstream requests, want none", n)
	}
}

func TestImagesInSheetsAndDockerfiles(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	for text, want := range map[string]string{
		"repository,tag,note\nalpine,3,base\nghcr.io/org/app,1.2,\"ours, new\"\n": "alpine:3 ghcr.io/org/app:1.2",
		"Registry;Repository;Tag\nghcr.io;org/app;1\nDocker Hub;alpine;3\n":       "ghcr.io/org/app:1 alpine:3",
		"name,version\nredis,7\n":                                                    "redis:7",
		"repository,digest\nalpine," + digest + "\n":                                 "alpine@" + digest,
		"repository,image,tag\nhttps://git.corp/app,app,1\n":                         "app:1",
		"REPOSITORY\tTAG\tSIZE\nalpine\t3\t8MB\nredis\t<none>\t9MB\n":                "alpine:3",
		"docker pull alpine:3\ndocker pull --platform linux/arm64 redis\n":           "alpine:3 redis",
		"FROM alpine:3\nRUN apk add curl\n":                                          "alpine:3",
		"# syntax=docker/dockerfile:1\r\nfrom \\\r\n  # why\r\n  alpine:3 as a\r\n":  "docker/dockerfile:1 alpine:3",
		"FROM python:3\nRUN python3 <<EOF\nfrom os import path\nEOF\nFROM redis:7\n": "python:3 redis:7",
		"ARG V=1.26\nARG BASE=\"golang:$V\"\nFROM --platform=$BUILDPLATFORM ${BASE} AS Build\nFROM scratch\nCOPY --from=build /a /a\n" +
			"COPY --from=0 /b /b\nCOPY --chown=1 --from=nginx:${N:-1} /c /c\nRUN --mount=type=bind,from=busybox,target=/d tool --from=x\n": "golang:1.26 nginx:1 busybox",
		"ARG BASE\nFROM $BASE\n": "error: list:2: \"$BASE\" depends on the build argument BASE, which has no default: specify the image on the command line",
	} {
		dir := t.TempDir()
		images, err := imagelist.ReadStrict(rootCmd(), []string{write(t, filepath.Join(dir, "list"), text)}, nil)
		got := strings.Join(images, " ")
		if err != nil {
			got = "error: " + strings.TrimPrefix(err.Error(), dir+"/")
		}
		if got != want {
			t.Errorf("%q:\n got %s\nwant %s", text, got, want)
		}
	}
}
