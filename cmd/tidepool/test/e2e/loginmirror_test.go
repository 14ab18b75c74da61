package e2e

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestMirrorWithLogins has dockerd use a tidepool with users as its mirror for Docker Hub. What anyone may pull comes from
// there. For the rest dockerd asks Docker Hub, which is not there.
func TestMirrorWithLogins(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker") {
		return
	}
	s := newLoginServer(t)
	s.start("", "")
	v := loginSession{t, s, s.docker(t)}
	v.allowed("what anyone may pull", v.c.pull("app"))
	v.refused("what a user may pull", v.c.pull("team/app"), "registry-1.docker.io")
	mustWrite(t, v.c.auth, savedLogin("https://index.docker.io/v1/", "whale", "of the registry")) // which it shows to mirrors
	v.allowed("what anyone may pull, with a login for Docker Hub", v.c.pull("app"))
	v.refused("what a user may pull, with a login for Docker Hub", v.c.pull("team/app"), "registry-1.docker.io")
	mustWrite(t, v.c.auth, savedLogin(s.at, ann, "old password"))
	v.refused("a free pull with an old password, by tidepool's name", v.pull("library/app"), "is wrong (user "+ann)
}
