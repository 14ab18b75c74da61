package command

import (
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// standInConfig has one hosted registry answer for all others.
const standInConfig = "well_known: false\ndefault_upstream: apps.test\nhosts: {'*': apps.test}\nupstreams: {apps.test: {type: hosted}}\n"

// nameCase is a name that leads to the tag 1 of a repository.
type nameCase struct{ name, stored string }

func TestCommandsTakeNamesAsClientsPullThem(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	hub, empty := origintest.Serve(t, o).URL, origintest.Serve(t, origintest.New()).URL
	t.Run("cached", func(t *testing.T) {
		file := "well_known: false\nhosts: {hub.test: docker.io}\naliases: [{from: 'old.test/**', to: 'docker.io/library/**'}]\n" +
			"upstreams: {docker.io: {endpoints: ['" + hub + "']}, empty.test: {endpoints: ['" + empty + "']},\n" +
			"  all.test: {type: virtual, of: [empty.test, docker.io]}}\n"
		s := running(t, hub, file)
		_, port, _ := net.SplitHostPort(s.Addr.String())
		const stored = "docker.io/library/app"
		for _, name := range []string{
			s.Addr.String() + "/" + stored, "localhost:" + port + "/app", "hub.test:" + port + "/app", "old.test/app", "all.test/app",
		} {
			pull(t, s, "1", img)
			checkCommands(t, s, file, nameCase{name, stored}, img, []commandCheck{
				{"doctor NAME:1", "Where the time went"},
				{"warm NAME:*", "0 failed"},
				{"pin NAME:1", "0 failed"},
				{"unpin NAME:1", "STORED:1: unpinned"},
				{"refresh NAME:1", "unchanged"},
				{"tag NAME@SHORT 1", "DIGEST"},
				{"tag --release NAME:1", "follows its upstream again"},
				{"purge NAME:1 --yes", "app:1"},
			})
			if out := succeeds(t, "ls"); strings.Contains(out, stored+":1") {
				t.Errorf("purge %s has left the image:\n%s", name, out)
			}
		}
	})
	ofPushed := []commandCheck{
		{"doctor NAME:1", "pull STORED:1"},
		{"tag NAME@SHORT 2", "STORED:2"},
		{"delete --yes NAME:2", "the image keeps the tags 1"},
		{"delete --yes NAME:*", "STORED  1"},
	}
	t.Run("pushed", func(t *testing.T) {
		s := running(t, noHub, standInConfig)
		for _, c := range []nameCase{
			{s.Addr.String() + "/apps.test/app", "apps.test/app"}, {"app", "apps.test/library/app"}, {"quay.io/acme/app", "apps.test/acme/app"},
		} {
			pushed(t, s, c.stored, "1", img)
			checkCommands(t, s, standInConfig, c, img, append([]commandCheck{{"warm NAME:*", "0 failed"}}, ofPushed...))
			pushed(t, s, c.stored, "1", img)
			succeeds(t, "delete", "--yes", c.name+":1", "--from", "http://"+s.Addr.String())
			if has(t, s, c.stored, "1") {
				t.Errorf("delete %s has left the tag", c.name)
			}
		}
	})
	t.Run("imported", func(t *testing.T) {
		const file, name = "offline: true\n", "far.test/team/app"
		s := running(t, hub, file)
		o.Put(name, "1", img)
		bundle := filepath.Join(t.TempDir(), "site.tar")
		succeeds(t, "export", "--from", hub, "-o", bundle, name+":1")
		succeeds(t, "import", bundle, "--to", "http://"+s.Addr.String())
		checkCommands(t, s, file, nameCase{name, name}, img, ofPushed)
	})
}

// commandCheck is a command line, and a part of its output. Both may have NAME, STORED, DIGEST and SHORT, the beginning of the digest.
type commandCheck struct{ line, want string }

// checkCommands checks the pages and the commands that work with any image, and then some more.
func checkCommands(t *testing.T, s *server.Server, file string, c nameCase, img *origintest.Image, more []commandCheck) {
	t.Helper()
	digest, bundle := img.Top.Digest.String(), filepath.Join(t.TempDir(), "site.tar")
	for _, page := range []string{s.Addr.String() + "/why", s.AdminAddr.String() + "/api/v1/image"} {
		if text := fetched(t, "http://"+page+"?image="+url.QueryEscape(c.name+":1")); !strings.Contains(string(text), digest) {
			t.Errorf("%s lacks the digest of %s:\n%s", page, c.name, text)
		}
	}
	config := fileWith(t, file+"admin: "+s.AdminAddr.String())
	fill := strings.NewReplacer("NAME", c.name, "STORED", c.stored, "DIGEST", digest, "SHORT", digest[:19]).Replace
	for _, check := range append([]commandCheck{
		{"why NAME:1", "DIGEST"},
		{"show NAME:1", "DIGEST"},
		{"history NAME:1", "DIGEST"},
		{"ls " + s.Addr.String() + "/STORED", "STORED:1"},
		{"export -o " + bundle + " -f " + fileWith(t, c.name+":1\n"), "1 image"},
		{"recall NAME:1 --because test --yes", "DIGEST"},
		{"recall --undo NAME@DIGEST --yes", "no longer recalled"},
	}, more...) {
		line, want := strings.Fields(fill(check.line)), fill(check.want)
		if code, out, said := typed(t, append(line, "--config", config)...); code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: want %q, got exit code %d:\n%s%s", line, want, code, out, said)
		}
	}
	wanted := c.stored
	if strings.HasPrefix(c.name, "old.test/") || strings.HasPrefix(c.name, "all.test/") {
		wanted = c.name // the site may not have the alias
	}
	if out := succeeds(t, "verify", bundle, "--json"); !strings.Contains(out, `"`+wanted+":1@") {
		t.Errorf("%s was exported under another name: %s", c.name, out)
	}
}

func TestChangingCommandsRejectANameWithTwoImages(t *testing.T) {
	testenv.Slow(t)
	s := running(t, noHub, standInConfig)
	config := "--config=" + fileWith(t, standInConfig+"admin: "+s.AdminAddr.String())
	direct, mirrored := origintest.Build(origintest.Spec{}), origintest.Build(origintest.Spec{Seed: 1})
	pushed(t, s, "apps.test/app", "1", direct)
	pushed(t, s, "apps.test/library/app", "1", mirrored)
	for _, line := range []string{"recall app:1 --because test --yes", "delete app:1 --yes", "tag app:1 2", "pin app:1", "unpin app:1"} {
		code, out, said := typed(t, append(strings.Fields(line), config)...)
		if all := out + said; code == 0 || !strings.Contains(all, "apps.test/app:1@") || !strings.Contains(all, "apps.test/library/app:1@") {
			t.Errorf("%s should fail and list both images, but has exit code %d:\n%s", line, code, all)
		}
	}
	for _, command := range []string{"why", "history"} {
		if out := succeeds(t, command, "app:1", config); !strings.Contains(out, "ambiguous") {
			t.Errorf("%s does not mention the other image:\n%s", command, out)
		}
	}
	succeeds(t, "delete", "apps.test/app:1", "--yes", config)
	pushed(t, s, "apps.test/app", "1", mirrored)
	if out := succeeds(t, "recall", "app:1", "--because", "test", "--yes", config); !strings.Contains(out, mirrored.Top.Digest.String()) {
		t.Errorf("one image under both names should be recalled:\n%s", out)
	}
}

// Another registry may run on the same host, or have a path that looks like a registry's name.
func TestNamesOfOtherRegistriesKeepTheirHost(t *testing.T) {
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	other := strings.TrimPrefix(origintest.Serve(t, o).URL, "http://")
	running(t, "http://"+other, "")
	for _, name := range []string{other + "/library/app:1", "mirror.test/docker.io/library/app:1"} {
		_, out, errs := says(t.Context(), "why", name)
		if strings.Contains(out, img.Top.Digest.String()) || !strings.Contains(out+errs, "not an upstream") {
			t.Errorf("why %s: %s%s", name, out, errs)
		}
	}
	// Without a server, its default address may be that of any registry.
	bundle := filepath.Join(t.TempDir(), "site.tar")
	config := fileWith(t, "listen: "+other+"\nupstreams: {'"+other+"': {endpoints: ['http://"+other+"']}}")
	succeeds(t, "export", "--from", "upstreams", "--config", config, "-o", bundle, other+"/library/app:1")
	if out := succeeds(t, "verify", bundle, "--json"); !strings.Contains(out, other+"/library/app:1") {
		t.Errorf("the image was exported under another name: %s", out)
	}
}

// A server may have taken over the host name of the registry whose images it hosts or has imported.
func TestRegistryWithTheServersNameKeepsItsImages(t *testing.T) {
	testenv.Slow(t)
	for name, upstream := range map[string]string{"hosted": "{'localhost:PORT': {type: hosted}}", "imported": "{}"} {
		t.Run(name, func(t *testing.T) {
			address, err := origintest.FreeAddress()
			if err != nil {
				t.Fatal(err)
			}
			_, port, _ := net.SplitHostPort(address)
			host := "localhost:" + port
			file := strings.ReplaceAll("offline: true\nlisten: 127.0.0.1:PORT\nupstreams: "+upstream+"\n", "PORT", port)
			s := runningAt(t, address, "http://127.0.0.1:1", file)
			ours, hubs := origintest.Build(origintest.Spec{}), origintest.Build(origintest.Spec{Seed: 1})
			o := origintest.New()
			o.Put(host+"/team/app", "1", ours)
			o.Put("docker.io/team/app", "1", hubs)
			bundle := filepath.Join(t.TempDir(), "site.tar")
			succeeds(t, "export", "--from", origintest.Serve(t, o).URL, "-o", bundle, host+"/team/app:1", "docker.io/team/app:1")
			for _, where := range []string{"--from=http://" + host, "--config=" + fileWith(t, file+"admin: "+s.AdminAddr.String())} {
				succeeds(t, "import", bundle, "--to", "http://"+host)
				if out := succeeds(t, "why", host+"/team/app:1"); !strings.Contains(out, ours.Top.Digest.String()) {
					t.Errorf("want the image of %s:\n%s", host, out)
				}
				out := succeeds(t, "delete", where, "--yes", host+"/team/app:1")
				if !strings.Contains(out, ours.Top.Digest.String()) || !has(t, s, "docker.io/team/app", "1") {
					t.Errorf("delete %s has chosen another image:\n%s", where, out)
				}
			}
		})
	}
}
