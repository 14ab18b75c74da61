package e2e

import (
	"encoding/base64"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestLoginOfClients has clients log in to tidepool itself, pull what the rules allow them, be refused what they do not,
// and log out.
func TestLoginOfClients(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "containerd", "ctr", "podman", "skopeo") {
		return
	}
	s := newLoginServer(t)
	s.start("", "")
	for name, start := range s.loginClients() {
		t.Run(name, func(t *testing.T) {
			s.pool.stop(t) // so that the wrong passwords of other clients do not slow this one
			s.pool.restart()
			loginSession{t, s, start(t)}.all()
		})
	}
	t.Run("containerd", s.containerdLogin)
	t.Run("podman by docker's file", s.sharedLogin)
}

// TestLoginBehindProxy has clients log in through a proxy that has the certificate. The realm of the challenge must be an
// absolute URL, which only access.url says.
func TestLoginBehindProxy(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "podman", "nginx") {
		return
	}
	s := newLoginServer(t)
	s.proxied = true
	s.start("  url: https://"+s.at+"\n", "")
	for name, start := range map[string]func(*testing.T) *loginClient{"docker": s.docker, "podman": s.podman} {
		t.Run(name, func(t *testing.T) {
			v := loginSession{t, s, start(t)}
			v.guest("before a login")
			v.user()
		})
	}
}

// TestLoginBehindUnchangedProxy keeps a proxy that was set up for distribution with htpasswd, and so says nothing about the public address.
func TestLoginBehindUnchangedProxy(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "containerd", "ctr", "podman", "skopeo", "nginx") {
		return
	}
	s := newLoginServer(t)
	s.proxied, s.closed = true, true
	s.start("", "")
	for name, start := range s.loginClients() {
		t.Run(name, func(t *testing.T) {
			v := loginSession{t, s, start(t)}
			v.refused("a pull without a login", v.pull("team/app"), "log in to", "no basic auth credentials")
			v.allowed("a login", v.c.login(s.at, ann, annPassword))
			v.allowed("what the user may pull", v.pull("team/app"))
			v.refused("what the user may not pull", v.pull("secret/app"), "may not pull docker.io/secret/app")
			v.allowed("a login with a token", v.c.login(s.at, "anything", s.createToken("ci-"+name)))
			v.allowed("what the token may pull", v.pull("ci/app"))
		})
	}
	d := startContainerd(t, "127.0.0.1:1").(containerd)
	run(t, nil, "ctr", "-a", d.socket, "content", "fetch", "--hosts-dir", filepath.Join(s.root, certsDir), "--user", ann+":"+annPassword,
		"docker.io/team/app:1")
}

// TestLoginOfJobs has clients log in with the token that an issuer gives to each job, as their password.
func TestLoginOfJobs(t *testing.T) {
	testenv.NeedsLong(t)
	if !inLoginNetwork(t, "dockerd", "docker", "podman", "skopeo") {
		return
	}
	s, issuer := newLoginServer(t), newGate(t)
	s.start("    - {who: \"issuer:ci?sub=system:serviceaccount:prod:*\", may: [pull], on: \"docker.io/ci/*\"}\n"+
		"  issuers: {ci: {issuer: \"https://k8s.test\", keys_file: "+issuer.file("sa.pub")+"}}\n", "")
	for name, start := range s.loginClients() {
		t.Run(name, func(t *testing.T) {
			v := loginSession{t, s, start(t)}
			v.allowed("a login", v.c.login(s.at, "job", issuer.token("prod:build", time.Hour)))
			v.allowed("what the job may pull", v.pull("ci/app"))
			v.allowed("what anyone may pull", v.pull("library/app"))
			v.refused("what the job may not pull", v.pull("team/app"), "prod:build@ci may not pull docker.io/team/app")
			mustWrite(t, v.c.auth, savedLogin(s.at, "job", issuer.token("prod:build", -time.Hour)))
			v.refused("a pull with an old token", v.pull("ci/app"), "the token has expired")
		})
	}
}

// sharedLogin has two dockers and podman use the file that docker wrote at its login. A refresh token in it would stop podman.
func (s *loginServer) sharedLogin(t *testing.T) {
	v := loginSession{t, s, s.docker(t)}
	v.allowed("a login", v.c.login(s.at, ann, annPassword))
	file := read(t, v.c.auth)
	v.allowed("a pull", v.pull("team/app"))
	v.c.args[1] = filepath.Dir(mustWrite(t, filepath.Join(t.TempDir(), "config.json"), file))
	v.allowed("a pull from another machine", v.pull("team/app"))
	v.c = s.podman(t)
	mustWrite(t, v.c.auth, file)
	v.allowed("a login with the saved password", v.c.do("", "login", s.at))
	v.allowed("a pull by podman", v.pull("team/app"))
}

// loginSession is what a person does with a client, from before the login until after the logout.
type loginSession struct {
	t *testing.T
	*loginServer
	c *loginClient
}

func (s loginSession) all() {
	s.guest("before a login")
	s.user()
	s.allowed("logout", s.c.logout(s.at))
	s.guest("after the logout")
	s.program()
	s.oldPassword()
}

// pull pulls an image of docker.io.
func (s loginSession) pull(repo string) error { return s.c.pull(s.c.registry + repo) }

func (s loginSession) allowed(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Errorf("%s: %v", what, err)
	}
}

// refused checks that the client shows why. Some have words of their own for it.
func (s loginSession) refused(what string, err error, reasons ...string) {
	s.t.Helper()
	if err == nil || !slices.ContainsFunc(reasons, func(reason string) bool { return strings.Contains(err.Error(), reason) }) {
		s.t.Errorf("%s: the client does not say %q: %v", what, reasons, err)
	}
}

func (s loginSession) guest(when string) {
	s.t.Helper()
	s.allowed("what anyone may pull, "+when, s.pull("library/app"))
	s.refused("what a user may pull, "+when, s.pull("team/app"), "log in to "+s.at+" first")
}

func (s loginSession) user() {
	s.t.Helper()
	if s.c.name != "crane" { // it saves what it is given
		s.refused("a login with a wrong password", s.c.login(s.at, ann, "wrong"), "the username or the password is wrong", "invalid username/password")
	}
	s.allowed("a login", s.c.login(s.at, ann, annPassword))
	s.allowed("what the user may pull", s.pull("team/app"))
	s.allowed("what anyone may pull", s.pull("library/app"))
	s.refused("what the user may not pull", s.pull("secret/app"), "the user "+ann+" may not pull docker.io/secret/app: no rule allows it")
}

// program logs in with a token, which is revoked then.
func (s loginSession) program() {
	s.t.Helper()
	name := "ci-" + s.c.name
	s.allowed("a login with a token", s.c.login(s.at, "anything", s.createToken(name)))
	s.allowed("what the token may pull", s.pull("ci/app"))
	s.refused("what the token may not pull", s.pull("team/app"), "the token "+name+" may not pull docker.io/team/app")
	s.run("token", "revoke", "--tokens", s.tokens(), name)
	eventually(s.t, "the revoked token is refused", func() bool { return s.pull("ci/app") != nil })
	s.refused("a pull with a revoked token", s.pull("ci/app"), "revoked")
}

// oldPassword has the client send a saved password that is wrong: it is told so, also for what anyone may pull.
func (s loginSession) oldPassword() {
	s.t.Helper()
	mustWrite(s.t, s.c.auth, savedLogin(s.at, ann, "old password"))
	s.refused("a free pull with an old password", s.pull("library/app"), "is wrong (user "+ann)
}

// savedLogin is a client's file with a login.
func savedLogin(at, user, password string) string {
	return fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, at, base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
}

// containerdLogin has ctr pull, which has no command for logins, and gets one with each pull. It does not show the message of
// a 401.
func (s *loginServer) containerdLogin(t *testing.T) {
	d := startContainerd(t, "127.0.0.1:1").(containerd)
	pull := func(repo string, login ...string) error {
		args := append([]string{"-a", d.socket, "images", "pull", "--snapshotter", "native", "--hosts-dir", filepath.Join(s.root, certsDir)}, login...)
		return feed("", nil, "ctr", append(args, "docker.io/"+repo+":1")...)
	}
	v := loginSession{t: t, loginServer: s}
	v.allowed("what anyone may pull", pull("library/app"))
	v.refused("what a user may pull, without a login", pull("team/app"), "may require authorization")
	v.allowed("what the user may pull", pull("team/app", "--user", ann+":"+annPassword))
	v.refused("what the user may not pull", pull("secret/app", "--user", ann+":"+annPassword), "the user "+ann+" may not pull docker.io/secret/app")
	v.allowed("what a token may pull", pull("ci/app", "--user", "anything:"+s.createToken("ci-containerd")))
	v.refused("what the user may pull, with an old password", pull("team/app", "--user", ann+":old password"), "401 Unauthorized")
	v.allowed("what anyone may pull, for which it sends no password", pull("library/app", "--user", ann+":old password"))
}
