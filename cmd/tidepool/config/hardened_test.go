package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestLoginForHardenedImages(t *testing.T) {
	hub := []string{"TIDEPOOL_USERNAME_DOCKER_IO=acme", "TIDEPOOL_PASSWORD_DOCKER_IO=secret"}
	own := []string{"TIDEPOOL_USERNAME_DHI_IO=own", "TIDEPOOL_PASSWORD_DHI_IO=secret"}
	const both = "endpoints: [https://mirror.corp, https://registry-1.docker.io]"
	for _, c := range []struct {
		upstreams string
		env       []string
		want      string
	}{
		{"", hub, "no upstream"},
		{"dhi.io: ", hub, "acme at dhi.io"},
		{"", own, "own at "},
		{"dhi.io: ", append(hub, own...), "own at "},
		{"dhi.io: ", nil, "warning"},
		{"dhi.io: {access: caller}", hub, ""},
		{"dhi.io: {endpoints: https://mirror.corp}", hub, ""},
		{"dhi.io: {endpoints: [https://mirror.corp, https://dhi.io]}", hub, "acme at dhi.io"},
		{"dhi.io: , docker.io: {endpoints: https://mirror.corp}", hub, "warning"},
		{"dhi.io: , docker.io: {" + both + ", credentials: {endpoint: mirror.corp}}", hub, "warning"},
		{"dhi.io: , docker.io: {" + both + ", credentials: {endpoint: registry-1.docker.io}}", hub, "acme at dhi.io"},
	} {
		l, err := load(t, "upstreams: {"+c.upstreams+"}", config.Inputs{Env: c.env})
		if err != nil {
			t.Fatalf("%s: %v", c.upstreams, err)
		}
		got := "no upstream"
		if u := l.Upstreams["dhi.io"]; u != nil {
			got = ""
			for _, login := range u.Credentials {
				got += login.Username + " at " + login.Endpoint
			}
		}
		if strings.Contains(fmt.Sprint(l.Warnings), "dhi.io: it serves nothing anonymously") {
			got += "warning"
		}
		if got != c.want {
			t.Errorf("%s with %q: %q, want %q", c.upstreams, c.env, got, c.want)
		}
	}
}

func TestInheritedAccountWarnsIfNobodyCanPullHardenedImages(t *testing.T) {
	const server = "listen: ':5000'\nupstreams: {dhi.io: , docker.io: {credentials: [{username: acme, password_file: c.yaml}]}}\n"
	for access, want := range map[string]bool{"": true, "access: {htpasswd: c.yaml}": false, "access: {pull_private: anyone}": false} {
		l, err := load(t, server+access, config.Inputs{})
		if got := strings.Contains(fmt.Sprint(l.Warnings), "no other host can pull them"); err != nil || got != want {
			t.Errorf("%q: got the warnings %v and the error %v, want that warning: %t", access, l.Warnings, err, want)
		}
	}
}
