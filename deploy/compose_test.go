package deploy_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"
)

// TestCompose holds the files for docker compose against each other and against tidepool's own loader.
func TestCompose(t *testing.T) {
	file := func(name string) string {
		text, err := os.ReadFile(filepath.Join("compose", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	secret := filepath.Join(t.TempDir(), "cluster")
	if err := os.WriteFile(secret, []byte(strings.Repeat("secret", 6)), 0o600); err != nil {
		t.Fatal(err)
	}
	text := file("tidepool.yaml")
	c := load(t, strings.Replace(text, "/run/secrets/cluster", secret, 1)).Config
	var compose struct {
		Services map[string]struct {
			Environment map[string]string
			Volumes     []string
			Secrets     []string
			Configs     []struct{ Source, Target string }
			Grace       string `yaml:"stop_grace_period"`
		}
		Configs, Secrets map[string]struct{ File string }
	}
	if err := yaml.Load([]byte(file("compose.yaml")), &compose); err != nil {
		t.Fatal(err)
	}
	for name, s := range compose.Services {
		for _, v := range s.Volumes {
			if from, _, _ := strings.Cut(v, ":"); strings.ContainsAny(from, "/.$") {
				t.Errorf("%s: %s: a file that is missing would become a directory", name, from)
			}
		}
		for _, c := range s.Configs {
			if compose.Configs[c.Source].File == "" {
				t.Errorf("%s has %s from %q, which is no file", name, c.Target, c.Source)
			}
		}
	}
	if compose.Secrets["cluster"].File != "./cluster.secret" { // which the README makes
		t.Errorf("the members' secret is %v", compose.Secrets)
	}
	var members []string
	for name, s := range compose.Services {
		if s.Environment["TIDEPOOL_CLUSTER_NAME"] == "" {
			continue
		}
		members = append(members, name)
		grace, err := time.ParseDuration(s.Grace)
		if least := time.Duration(c.ShutdownDelay + c.Drain); err != nil || grace < least+10*time.Second {
			t.Errorf("%s is killed after %s, and may need %v and a moment (%v)", name, s.Grace, least, err)
		}
		if s.Environment["TIDEPOOL_CLUSTER_NAME"] != name || !slices.Contains(s.Volumes, name+":/var/lib/tidepool") {
			t.Errorf("%s is %v, and keeps what it holds in %v", name, s.Environment, s.Volumes)
		}
		if len(s.Configs) != 1 || s.Configs[0].Target != "/etc/tidepool/config.yaml" || !slices.Equal(s.Secrets, []string{"cluster"}) {
			t.Errorf("%s has the files %v and the secrets %v", name, s.Configs, s.Secrets)
		}
	}
	slices.Sort(members)
	if want := slices.Sorted(slices.Values(c.Cluster.Join)); len(members) < 3 || !slices.Equal(members, want) {
		t.Errorf("there are %v, and they join %v", members, want)
	}
	var balanced []string
	for _, m := range regexp.MustCompile(`(?m)^ *server (\w+):5000 `).FindAllStringSubmatch(file("members.conf"), -1) {
		balanced = append(balanced, m[1])
	}
	slices.Sort(balanced)
	if !slices.Equal(balanced, members) {
		t.Errorf("there are %v, and the balancer knows %v", members, balanced)
	}
}
