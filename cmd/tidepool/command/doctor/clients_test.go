package doctor_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/doctor"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestFilesWrittenByHand has clients' files that lead to the running server, or almost.
func TestFilesWrittenByHand(t *testing.T) {
	t.Parallel()
	const hosts, conf = "containerd/certs.d/corp.test/hosts.toml", "containers/registries.conf.d/a.conf"
	table := func(prefix, at string) string {
		return "[[registry]]\nprefix = '" + prefix + "'\nlocation = '" + at + "'\ninsecure = true\n"
	}
	for name, c := range map[string]struct {
		files []string // names below /etc, and texts
		says  string   // "": all is well
	}{
		"a host":                     {[]string{hosts, "[host.'http://LISTEN']\ncapabilities = ['pull', 'resolve']"}, ""},
		"a host with its path":       {[]string{hosts, "[host.'http://LISTEN/v2/corp.test']\noverride_path = true"}, ""},
		"a server that is gone":      {[]string{hosts, "server = 'http://DEAD/v2/corp.test'\noverride_path = true\n[host]"}, "but no registry is responding there"},
		"a host for pushes":          {[]string{hosts, "[host.'http://LISTEN']\ncapabilities = ['push']"}, "pulls nothing there"},
		"a path that gets /v2 again": {[]string{hosts, "[host.'http://LISTEN/v2/corp.test']"}, "set override_path = true"},
		"a path without /v2":         {[]string{hosts, "[host.'http://LISTEN']\noverride_path = true"}, "no /v2"},
		"files that are not read":    {[]string{hosts, "[host.'http://LISTEN']", "containerd/config.toml", "version = 2"}, "set config_path ="},
		"a registry that it lacks":   {[]string{"containerd/certs.d/other.test/hosts.toml", "[host.'http://LISTEN']"}, `"other.test" is not an upstream`},
		"a table":                    {[]string{conf, table("corp.test", "LISTEN/corp.test")}, ""},
		"a table for what it lacks":  {[]string{conf, table("other.test", "LISTEN/other.test")}, `"other.test" is not an upstream`},
		"a table with /v2":           {[]string{conf, table("corp.test", "LISTEN/v2/corp.test")}, "adds /v2 itself"},
		"a table without a path":     {[]string{conf, table("quay.io", "LISTEN")}, "instead"},
		"root's own file": {[]string{conf, table("corp.test", "LISTEN/corp.test"), "../root/.config/containers/registries.conf", table("corp.test", "DEAD/corp.test")},
			"but no registry is responding there"},
		"a mirror with a path": {[]string{"docker/daemon.json", `{"registry-mirrors": ["http://LISTEN/v2/docker.io"]}`}, "has the path /v2/docker.io"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPatient(t)
			p.config = strings.Replace(p.config, "default_upstream: corp.test\n", "", 1)
			p.config = strings.Replace(p.config, "upstreams:\n", "upstreams:\n  docker.io: {endpoints: ['REGISTRY']}\n", 1)
			for i := 0; i < len(c.files); i += 2 {
				p.proxy(c.files[i], strings.ReplaceAll(c.files[i+1], "DEAD", strings.TrimPrefix(origintest.Dead(t), "http://")))
			}
			found := slices.DeleteFunc(p.examine(""), func(f doctor.Finding) bool { return !strings.HasPrefix(f.Part, "client ") })
			if len(found) == 0 || !strings.Contains(found[0].Problem, c.says) || c.says == "" && found[0].Problem != "" {
				t.Errorf("%+v", found)
			}
		})
	}
}
