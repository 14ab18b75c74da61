package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/deploy"
)

// containerdReads has which releases pull by the files in /etc/containerd/certs.d, as containerd 1.6.20, 2.2.10 and 2.4.3 did
// when they were started with these configurations and asked for an image.
var containerdReads = map[string]struct {
	main, imported string // the second one is conf.d/a.toml
	by             string
}{
	"nothing":                     {"", "", ""},
	"the old name":                {"version = 2\nOLD{config_path = ONE}", "", "1.6 2.2 2.4"},
	"the new name":                {"version = 3\nNEW{config_path = ONE}", "", "2.2 2.4"},
	"version 4":                   {"version = 4\nNEW{config_path = ONE}", "", "2.4"},
	"the new name in version 2":   {"version = 2\nNEW{config_path = ONE}", "", "2.2 2.4"},
	"the new name, no version":    {"NEW{config_path = ONE}", "", "2.2 2.4"},
	"the old name, no version":    {"OLD{config_path = ONE}", "", "2.4"},
	"the first name, no version":  {"FIRST{config_path = ONE}", "", "1.6 2.4"},
	"the first name":              {"version = 1\nFIRST{config_path = ONE}", "", "1.6 2.4"},
	"the old name in version 3":   {"version = 3\nOLD{config_path = ONE}", "", "1.6 2.4"},
	"the old name in version 4":   {"version = 4\nOLD{config_path = ONE}", "", "1.6"},
	"both names":                  {"version = 2\nNEW{config_path = ONE}\nOLD{config_path = ''}", "", ""},
	"two directories":             {"version = 2\nOLD{config_path = TWO}", "", "1.6"},
	"two, by the new name":        {"version = 3\nNEW{config_path = TWO}", "", ""},
	"two, with layers discarded":  {"version = 2\nOLD{config_path = TWO}\nOLD[containerd]{discard_unpacked_layers = true}\nOLD[containerd.runtimes.runc]{runtime_type = 'a'}", "", "1.6 2.2 2.4"},
	"the same, without a runtime": {"version = 2\nOLD{config_path = TWO}\nOLD[containerd]{discard_unpacked_layers = true}", "", "1.6"},
	"two, with annotations": {"version = 2\nOLD{config_path = TWO}\nOLD[containerd]{disable_snapshot_annotations = false}\nOLD[containerd.runtimes.runc]{runtime_type = 'a'}",
		"", "1.6 2.2 2.4"},
	"two, discarded by the new name":    {"version = 3\nNEW{config_path = TWO}\nNEW[]{discard_unpacked_layers = true}", "", "2.2 2.4"},
	"two, with many downloads":          {"version = 3\nNEW{config_path = TWO}\nNEW[]{max_concurrent_downloads = 5}", "", "2.2 2.4"},
	"two, with any number of downloads": {"version = 3\nNEW{config_path = TWO}\nNEW[]{max_concurrent_downloads = 0}", "", "2.2 2.4"},
	"two, with the usual downloads":     {"version = 3\nNEW{config_path = TWO}\nNEW[]{max_concurrent_downloads = 3}", "", ""},
	"two, with syncs":                   {"version = 3\nNEW{config_path = TWO}\nNEW[]{image_pull_with_sync_fs = true}", "", "2.2 2.4"},
	"two, with a login":                 {"version = 3\nNEW{config_path = TWO}\nNEW[registry.configs.'a.corp'.auth]{username = 'a'}", "", "2.2 2.4"},
	"none, with many downloads":         {"version = 2\nOLD[]{max_concurrent_downloads = 5}", "", "2.2 2.4"},
	"mirrors":                           {"version = 3\nNEW[registry.mirrors.'a.corp']{endpoint = ['https://b']}", "", ""},
	"imported":                          {"version = 2\nIMPORT\nOLD[containerd]{snapshotter = 'overlayfs'}", "version = 2\nOLD{config_path = ONE}", "1.6 2.2 2.4"},
	"imported, without a version":       {"version = 2\nIMPORT", "OLD{config_path = ONE}", "1.6 2.2 2.4"},
	"imported, older":                   {"version = 3\nIMPORT", "version = 2\nOLD{config_path = ONE}", "1.6 2.2 2.4"},
	"imported, newer":                   {"version = 2\nIMPORT", "version = 3\nNEW{config_path = ONE}", "2.2 2.4"},
	"a pattern for folders":             {"version = 2\nimports = ['/etc/containerd/c*.d/a.toml']", "version = 2\nOLD{config_path = ONE}", "1.6 2.2 2.4"},
	"a relative pattern":                {"version = 2\nimports = ['conf.d/*.toml']", "version = 2\nOLD{config_path = ONE}", "2.2 2.4"},
	"not imported":                      {"version = 2", "version = 2\nOLD{config_path = ONE}", ""},
	"an import about something else":    {"version = 2\nIMPORT\nOLD{config_path = ONE}", "version = 2\nOLD[]{sandbox_image = 'a.corp/pause:1'}", "2.2 2.4"},
	"an import that adds to the table":  {"version = 3\nIMPORT\nNEW{config_path = ONE}", "version = 3\nNEW[registry.headers]{X = ['a']}", "2.2 2.4"},
	"an import that decides":            {"version = 3\nIMPORT\nNEW{config_path = '/opt/certs.d'}", "version = 3\nNEW{config_path = ONE}", "2.2 2.4"},
}

// containerdText writes the short forms above out. A table without a name is the one for registries.
func containerdText(short string) string {
	text := strings.NewReplacer("ONE", "'/etc/containerd/certs.d'", "TWO", "'/etc/containerd/certs.d:/etc/docker/certs.d'",
		"IMPORT", "imports = ['/etc/containerd/conf.d/*.toml']", "[]{", "]\n", "]{", "]\n", "}", "\n",
		"FIRST{", "[plugins.cri.registry]\n", "OLD{", "[plugins.'io.containerd.grpc.v1.cri'.registry]\n", "NEW{", "[plugins.'io.containerd.cri.v1.images'.registry]\n",
		"OLD[]{", "[plugins.'io.containerd.grpc.v1.cri']\n", "NEW[]{", "[plugins.'io.containerd.cri.v1.images']\n",
		"OLD[", "[plugins.'io.containerd.grpc.v1.cri'.", "NEW[", "[plugins.'io.containerd.cri.v1.images'.").Replace(short)
	return text + "\n"
}

// Whether containerd reads the files is known for each release that reads its configuration in a way of its own.
func TestReleasesOfContainerd(t *testing.T) {
	for what, c := range containerdReads {
		root := t.TempDir()
		put(t, root, "etc/containerd/config.toml", containerdText(c.main))
		if c.imported != "" {
			put(t, root, "etc/containerd/conf.d/a.toml", containerdText(c.imported))
		}
		for name, r := range map[string]release{"1.6": 106, "2.2": containerd22, "2.4": containerd24} {
			if name != "2.4" && strings.Contains(c.main, "version = 4") && r >= containerd20 {
				continue // it does not start
			}
			why := client{name: "containerd", root: root, containerd: r}.unread()
			if (why == "") != strings.Contains(c.by, name) {
				t.Errorf("%s, containerd %s: %q; it reads them: %t\n%s", what, name, why, why != "", containerdText(c.main))
			}
		}
	}
}

// What to add to containerd's configuration is what makes it read the files.
func TestHintForContainerd(t *testing.T) {
	for _, main := range []string{"", "[plugins.cri]\nsandbox_image = 'a'\n", "version = 1\n[plugins.cri]\nsandbox_image = 'a'\n", "version = 2\n", "version = 3\n"} {
		for _, r := range []release{106, containerd22, containerd24} {
			if r < containerd20 && main == "version = 3\n" {
				continue
			}
			root := t.TempDir()
			name := put(t, root, "etc/containerd/config.toml", main)
			c := client{name: "containerd", root: root, containerd: r}
			_, hint, _ := strings.Cut(c.unread(), " under ")
			hint, _, _ = strings.Cut(hint, ", and restart")
			add := strings.Replace(hint, " and ", "\n", 1) + "\nconfig_path = '/etc/containerd/certs.d'\n"
			if err := os.WriteFile(name, []byte(main+add), 0o644); err != nil {
				t.Fatal(err)
			}
			if why := c.unread(); why != "" || hint == "" {
				t.Errorf("containerd %d, with %q added to %q: %q", r, add, main, why)
			}
		}
	}
}

// The advice names the file in which the setting takes effect.
func TestAdviceNamesTheDropIn(t *testing.T) {
	const sandbox = "version = 2\nOLD[]{sandbox_image = 'a.corp/pause:1'}"
	for _, c := range []struct {
		release              release
		main, imported, want string
	}{
		{106, "version = 2\nIMPORT\nOLD{config_path = ONE}", sandbox, "conf.d/a.toml"},
		{containerd24, "version = 3\nIMPORT\nNEW{config_path = ONE}", "version = 3\nNEW{config_path = '/opt/certs.d'}", "conf.d/a.toml"},
		{containerd24, "version = 3\nIMPORT\nNEW{config_path = ONE}", "version = 3\nNEW{config_path = TWO}", "conf.d/a.toml"},
		{containerd24, "version = 2\nIMPORT\nOLD{config_path = '/opt/certs.d'}", sandbox, "config.toml"},
		{106, "version = 2\nIMPORT", "version = 2", "config.toml"},
	} {
		root := t.TempDir()
		put(t, root, "etc/containerd/config.toml", containerdText(c.main))
		put(t, root, "etc/containerd/conf.d/a.toml", containerdText(c.imported))
		put(t, root, "etc/containerd/conf.d/b.toml", "version = 2\n")
		why := client{name: "containerd", root: root, containerd: c.release}.unread()
		if !strings.Contains(why, filepath.Join(root, "etc/containerd", c.want)) {
			t.Errorf("containerd %d, %q importing %q: got %q, want it to name %s", c.release, c.main, c.imported, why, c.want)
		}
	}
}

// With fallback, referrers are asked for at tidepool too if containerd surely knows the word: others would pass over the file.
func TestReferrers(t *testing.T) {
	open := deploy.Server{Address: address, Fallback: true}
	for version, want := range map[string]bool{"2": false, "3": false, "4": true} {
		root := t.TempDir()
		put(t, root, "etc/containerd/config.toml", "version = "+version+"\n")
		for _, how := range []Change{Created, Unchanged} {
			does(t, how)(Write(root, "containerd", open))
		}
		if text := tree(t, root)[fileOf("containerd")[1:]]; strings.Contains(text, `["pull", "resolve", "referrers"]`) != want {
			t.Errorf("a configuration of version %s: %s", version, text)
		}
	}
}

// The containerd of this machine merges its files as is assumed for its release.
func TestInstalledContainerd(t *testing.T) {
	testenv.Slow(t)
	r := installedContainerd()
	if r == 0 {
		testenv.Lacks(t, "there is no containerd")
	}
	for what, c := range containerdReads {
		dir := t.TempDir()
		here := func(short string) string {
			return strings.ReplaceAll(containerdText(short), "/etc/containerd/c", dir+"/c")
		}
		main := put(t, dir, "config.toml", here(c.main))
		put(t, dir, "conf.d/a.toml", here(c.imported))
		out, err := exec.Command("containerd", "--config", main, "config", "dump").Output()
		if err != nil {
			continue // a version that it does not know
		}
		var says containerdFile
		if _, err := toml.Decode(string(out), &says); err != nil {
			t.Fatal(err)
		}
		plugin := imagesPlugin
		if r < containerd20 {
			plugin = criPlugin2
		}
		want := at(says.Plugins, []string{plugin, "registry"})["config_path"]
		images, err := client{name: "containerd", root: "/"}.imageSettings(filepath.ToSlash(main), r)
		got, _ := at(images, []string{"registry"})["config_path"].(string)
		if err != nil || got != want {
			t.Errorf("%s: config_path is %q, %v; containerd says %q", what, got, err, want)
		}
	}
}
