package scenario

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// formerlyPrivate is a fleet that has pulled images from Docker Hub with credentials.
type formerlyPrivate struct {
	*fleet
	keys   string // of the upstream, which a test removes
	images map[string]*origintest.Image
}

var privateRepos = []string{"secret/a", "secret/b", "other/c"}

// pullWithCredentials pulls private images and the given public ones at every member. Without public ones, the whole registry requires a login.
func pullWithCredentials(t *testing.T, members int, setup fleetSetup, byCaller bool, public ...string) *formerlyPrivate {
	hub := origintest.New()
	hub.RequireToken(origintest.TokenServer{})
	hub.Account("ann", "pass of ann")
	hub.Private(privateRepos...)
	if len(public) == 0 {
		hub.RequireBasic()
	}
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("pass of ann"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := &formerlyPrivate{fleet: startFleet(t, hub, members, setup), images: map[string]*origintest.Image{}}
	f.keys = "cleartext_login: true, credentials: [{username: ann, password_file: " + password + "}], "
	var login []string
	if byCaller {
		f.keys = "cleartext_login: true, access: caller, access_if_down: 7d, "
		login = as("ann")
	}
	for _, w := range f.members {
		w.plan.file = strings.Replace(w.plan.file, "docker.io: {", "docker.io: {"+f.keys, 1)
		f.reload(w)
	}
	for i, name := range append(public, privateRepos...) {
		f.images[name] = hub.PutImage(name, "1", origintest.Spec{Seed: uint64(i), Layers: []origintest.Layer{{Size: 70 << 10, Form: origintest.Raw}}})
		f.expectPulls(true, []string{name}, append(login, "User-Agent", "containerd/2.0.0")...)
	}
	time.Sleep(time.Minute)
	return f
}

func (f *formerlyPrivate) reload(w *pool) {
	f.t.Helper()
	if _, err := w.Reload(w.configuration()); err != nil {
		f.t.Fatal(err)
	}
}

// removeCredentials changes the configuration of some members, one after another.
func (f *formerlyPrivate) removeCredentials(byRestart bool, members ...*pool) {
	for _, w := range members {
		w.plan.file = strings.Replace(w.plan.file, f.keys, "", 1)
		if byRestart {
			f.restart(false, w)
		} else {
			f.reload(w)
		}
		time.Sleep(5 * time.Second)
	}
}

// expectPulls requests every part of some images at every member. The tag comes last, so that its denial does not decide about the digests.
func (f *formerlyPrivate) expectPulls(isServed bool, repos []string, headers ...string) {
	f.t.Helper()
	for _, name := range repos {
		var paths []string
		for _, b := range f.images[name].Blobs {
			paths = append(paths, "/v2/"+name+"/blobs/"+b.Digest.String())
		}
		for _, path := range append(paths, at(name, f.images[name].Top.Digest.String()), at(name, "1")) {
			for i, w := range f.members {
				for _, method := range []string{http.MethodHead, http.MethodGet} {
					if a := w.do(method, path, headers...); (a.status == http.StatusOK) != isServed {
						f.t.Fatalf("%s %s at member %d: %v, want it to be served: %t; %.300s", method, path, i, a, isServed, a.body)
					}
				}
			}
		}
	}
}

// afterEachRemoval runs a test after a reload and after a restart, on one server and in a cluster.
func afterEachRemoval(t *testing.T, test func(t *testing.T, members int, byRestart bool)) {
	t.Parallel()
	for _, members := range []int{1, 3} {
		for _, byRestart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d members restart %t", members, byRestart), func(t *testing.T) {
				if members > 1 {
					testenv.Slow(t)
				}
				bubble(t, "", func(t *testing.T) { test(t, members, byRestart) })
			})
		}
	}
}

func TestImagesAreConfirmedAgainWithoutRemovedCredentials(t *testing.T) {
	afterEachRemoval(t, func(t *testing.T, members int, byRestart bool) {
		public := []string{repo}
		f := pullWithCredentials(t, members, fleetSetup{}, false, public...)
		f.removeCredentials(byRestart, f.members...)

		f.hub.When().Status(http.StatusServiceUnavailable)
		f.expectPulls(true, append(public, privateRepos...))
		f.hub.Heal()
		time.Sleep(5 * time.Minute)

		f.hub.Forget()
		f.expectPulls(false, privateRepos)
		f.expectPulls(true, public)
		inPublic := origintest.Repo(repo)
		if n := f.hub.Count(inPublic, origintest.GET, origintest.Manifest) + f.hub.Count(inPublic, origintest.GET, origintest.Blob); n > 0 {
			t.Errorf("the public image took %d GET requests, want only HEAD requests", n)
		}
		time.Sleep(time.Second)
		f.hub.Forget()
		f.expectPulls(true, public)
		if n := f.hub.Count(inPublic, origintest.Blob); n > 0 {
			t.Errorf("the public image's blobs took %d more requests, want none once they are confirmed", n)
		}

		f.hub.When().Status(http.StatusServiceUnavailable)
		f.restart(false, f.members[0])
		f.expectPulls(false, privateRepos)
		f.expectPulls(true, public)
	})
}

// A registry that denies every anonymous request must not be mistaken for one that is down, nor its denial for a deletion.
func TestDenialWithdrawsImagesOfRemovedCredentials(t *testing.T) {
	afterEachRemoval(t, func(t *testing.T, members int, byRestart bool) {
		f := pullWithCredentials(t, members, fleetSetup{tagRule: "fresh: 1h, on_delete: keep"}, false)
		f.removeCredentials(byRestart, f.members...)
		if a := f.members[0].get(at(privateRepos[0], "1")); a.status == http.StatusOK {
			t.Errorf("the tag: %v, want a denial", a)
		}
		f.expectPulls(false, privateRepos)
		f.hub.When().Status(http.StatusServiceUnavailable)
		f.expectPulls(false, privateRepos)
	})
}

func TestImagesOfCallersAreNotServedToOthersInAnOutage(t *testing.T) {
	afterEachRemoval(t, func(t *testing.T, members int, byRestart bool) {
		f := pullWithCredentials(t, members, fleetSetup{}, true, repo)
		f.removeCredentials(byRestart, f.members...)
		f.hub.When().Status(http.StatusServiceUnavailable)
		f.expectPulls(false, privateRepos)
		f.hub.Heal()
		time.Sleep(5 * time.Minute)
		f.expectPulls(false, privateRepos)
		f.expectPulls(true, []string{repo})
	})
}

func TestRemovedCredentialsKeepTheirLimitsWhileEverythingIsDenied(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		f := pullWithCredentials(t, 1, fleetSetup{}, false, repo)
		f.removeCredentials(false, f.members...)
		f.hub.When().Status(http.StatusForbidden)
		f.expectPulls(true, append([]string{repo}, privateRepos...))
		time.Sleep(25 * time.Hour)
		f.expectPulls(false, privateRepos)
		f.expectPulls(true, []string{repo})
	})
}

func TestRemovedCredentialsCostAnOfflineSiteNothing(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		f := pullWithCredentials(t, 1, fleetSetup{}, false, repo)
		f.members[0].plan.file += "offline: true\n"
		f.removeCredentials(true, f.members...)
		time.Sleep(25 * time.Hour)
		f.expectPulls(true, append([]string{repo}, privateRepos...))
	})
}

// The last member with credentials still confirms private images for the others.
func TestRollingRemovalOfCredentialsLeavesNoPermission(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		f := pullWithCredentials(t, 3, fleetSetup{}, false, repo)
		f.removeCredentials(false, f.members[:2]...)
		served := map[string]bool{}
		for i := range 12 {
			name := fmt.Sprint("later/app", i)
			f.hub.Private(name)
			image := smallImage(i)
			f.hub.Put(name, "1", image)
			path := at(name, image.Top.Digest.String())
			served[path] = f.members[0].get(path).status == http.StatusOK
		}
		f.removeCredentials(false, f.members[2])
		isTested := false
		for path, wasServed := range served {
			isTested = isTested || wasServed
			if a := f.members[0].get(path); a.status == http.StatusOK {
				t.Errorf("%s: %v, want a denial", path, a)
			}
		}
		if !isTested {
			t.Error("the last member owned none of the images")
		}
	})
}

func TestRequestsThatOutlastTheirCredentialsConfirmNothing(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		f := pullWithCredentials(t, 1, fleetSetup{}, false, repo)
		w := f.members[0]
		layer := f.hub.PutBlob(privateRepos[0], origintest.Synthetic(1, 1<<20))
		path := "/v2/" + privateRepos[0] + "/blobs/" + layer.Digest().String()
		f.hub.Pace(100 << 10)
		res, err := w.ask(t.Context(), http.MethodGet, path)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		f.removeCredentials(false, w)
		if n, err := io.Copy(io.Discard, res.Body); err != nil || n != layer.Size() {
			t.Fatalf("the running download ended after %d bytes: %v", n, err)
		}
		time.Sleep(time.Second)
		if a := w.get(path); a.status == http.StatusOK {
			t.Errorf("%v, want a denial", a)
		}
	})
}
