package e2e

import (
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestPushesOfUsers has clients push to a registry of tidepool's own where everybody may pull, and only a user may push, and
// only to some repositories.
func TestPushesOfUsers(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "containerd", "ctr", "podman", "skopeo") {
		return
	}
	s := newLoginServer(t)
	s.start("    - {who: anyone, may: [pull], on: \""+hosted+"/**\"}\n    - {who: 'user:"+ann+"', may: [push], on: \""+hosted+"/team/**\"}\n",
		"  "+hosted+": {type: hosted}\n")
	for name, start := range s.loginClients() {
		t.Run(name, func(t *testing.T) {
			v := loginSession{t, s, start(t)}
			source, at := s.at+"/docker.io/library/app", s.at+"/"+hosted+"/"
			v.allowed("the image to push", v.c.pull(source))
			v.refused("a push without a login", v.c.push(source, at+"team/"+name), "log in to "+s.at+" first")
			v.allowed("a login", v.c.login(s.at, ann, annPassword))
			v.allowed("a push", v.c.push(source, at+"team/"+name))
			v.allowed("a push of the same layers to another repository", v.c.push(source, at+"team/"+name+"2"))
			v.refused("a push to where the user may not", v.c.push(source, at+"other/"+name), "the user "+ann+" may not push "+hosted+"/other/"+name)
			v.allowed("a logout", v.c.logout(s.at))
			v.allowed("what was pushed, without a login", v.c.pull(at+"team/"+name))
		})
	}
	t.Run("containerd", func(t *testing.T) {
		d := startContainerd(t, "127.0.0.1:1").(containerd)
		v := loginSession{t: t, loginServer: s}
		do := func(args ...string) error {
			return feed("", nil, "ctr", append([]string{"-a", d.socket, "images"}, args...)...)
		}
		push := func(repo string, login ...string) error {
			return do(append(append([]string{"push", "--hosts-dir", filepath.Join(s.root, certsDir)}, login...), s.at+"/"+hosted+"/"+repo+":1", "docker.io/library/app:1")...)
		}
		v.allowed("the image to push", do("pull", "--snapshotter", "native", "--hosts-dir", filepath.Join(s.root, certsDir), "docker.io/library/app:1"))
		v.refused("a push without a login", push("team/ctr"), "authorization failed")
		v.allowed("a push", push("team/ctr", "--user", ann+":"+annPassword))
		v.refused("a push to where the user may not", push("other/ctr", "--user", ann+":"+annPassword), "the user "+ann+" may not push")
	})
}

// push copies an image that the client has pulled to another name.
func (c *loginClient) push(from, to string) error {
	from, to = from+":1", to+":1"
	switch c.name {
	case "skopeo":
		return c.do("", "copy", "-q", "docker://"+from, "docker://"+to)
	case "crane":
		return c.do("", "copy", from, to)
	}
	if err := c.do("", "tag", from, to); err != nil {
		return err
	}
	return c.do("", "push", "-q", to)
}
