package command

import (
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestCommandsTakeNamesAsClientsPullThem(t *testing.T) {
	testenv.Slow(t)
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	hub := origintest.Serve(t, o).URL
	file := "well_known: false\nhosts: {hub.test: docker.io}\nupstreams: {apps.test: {type: hosted}, docker.io: {endpoints: ['" + hub + "']}}\n"
	s := running(t, hub, file)
	_, port, _ := net.SplitHostPort(s.Addr.String())
	local := []string{"--config", fileWith(t, file+"admin: "+s.AdminAddr.String())}
	digest, bundle := img.Top.Digest.String(), filepath.Join(t.TempDir(), "site.tar")
	for _, name := range []string{
		s.Addr.String() + "/docker.io/library/app", "localhost:" + port + "/app", "hub.test:" + port + "/app",
	} {
		pull(t, s, "1", img)
		for _, c := range []struct{ line, want string }{
			{"why NAME:1", digest},
			{"show NAME:1", digest},
			{"history NAME:1", digest},
			{"ls NAME", "docker.io/library/app:1"},
			{"doctor NAME:1", "Where the time went"},
			{"refresh NAME:1", "unchanged"},
			{"warm NAME:1", "0 failed"},
			{"pin NAME:1", "0 failed"},
			{"unpin NAME:1", "docker.io/library/app:1: unpinned"},
			{"tag NAME@" + digest[:19] + " 1", digest},
			{"tag --release NAME:1", "follows its upstream again"},
			{"export -o " + bundle + " -f " + fileWith(t, name+":1\n"), "1 image"},
			{"recall NAME:1 --because test --yes", digest},
			{"recall --undo NAME@" + digest + " --yes", "no longer recalled"},
			{"purge NAME:1 --yes", "docker.io/library/app:1"},
		} {
			line, want := strings.Fields(strings.ReplaceAll(c.line, "NAME", name)), strings.ReplaceAll(c.want, "NAME", name)
			code, out, said := typed(t, append(line, local...)...)
			if code != 0 || !strings.Contains(out, want) {
				t.Errorf("%s: want %q, got exit code %d:\n%s%s", line, want, code, out, said)
			}
		}
		if out := succeeds(t, "verify", bundle, "--json"); !strings.Contains(out, `"docker.io/library/app:1@`) {
			t.Errorf("%s was exported under another name: %s", name, out)
		}
		pull(t, s, "1", img)
		if page := fetched(t, "http://"+s.Addr.String()+"/why?image="+url.QueryEscape(name+":1")); !strings.Contains(string(page), digest) {
			t.Errorf("the page about %s lacks its digest:\n%s", name, page)
		}
	}
	for _, where := range [][]string{local, {"--from", "http://" + s.Addr.String()}} {
		pushed(t, s, "apps.test/app", "1", img)
		succeeds(t, append([]string{"delete", "--yes", s.Addr.String() + "/apps.test/app:1"}, where...)...)
		if has(t, s, "apps.test/app", "1") {
			t.Errorf("delete %s has left the tag", where)
		}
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
