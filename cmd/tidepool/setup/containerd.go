package setup

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/BurntSushi/toml"

	"github.com/tidepool-oci/tidepool/deploy"
)

const containerdConfig = "/etc/containerd/config.toml"

// unread says why containerd does not read the hosts.toml files in its directory; "" if it does.
func (c client) unread() string {
	main, err := c.readContainerdFile(containerdConfig)
	if err != nil {
		return err.Error()
	}
	r := cmp.Or(c.containerd, main.likelyRelease())
	images, err := c.imageSettings(containerdConfig, r)
	if err != nil {
		return err.Error()
	}
	config, _ := c.locate(containerdConfig)
	source, _ := c.locate(c.sourceOfConfigPath(r))
	dir, registry, local := deploy.CertsDir(c.name), at(images, []string{"registry"}), pullsLocally(images, r)
	said, _ := registry["config_path"].(string)
	dirs := filepath.SplitList(said)
	switch {
	case slices.ContainsFunc(main.Disabled, func(name string) bool { return name == criPlugin1 || name == criPlugin2 || name == imagesPlugin }):
		return fmt.Sprintf("containerd does not read this: remove cri from disabled_plugins in %s, and restart containerd; for docker or nerdctl, "+
			"run tidepool setup with their name", config)
	case len(dirs) == 0 && len(at(registry, []string{"mirrors"})) > 0:
		return fmt.Sprintf("%s overrides this for all registries with its own mirrors: replace them with config_path = %q, and restart containerd",
			config,
			dir)
	case len(dirs) == 0 && r >= containerd22 && local:
		return "" // by default it reads this directory and docker's
	case len(dirs) == 0:
		return fmt.Sprintf("containerd does not read this: set config_path = %q in %s under %s, and restart containerd",
			dir, source, c.placeOfPath(main))
	case len(dirs) > 1 && !local:
		return fmt.Sprintf("containerd 2.1 and later do not read this, because config_path has several directories: set it to %q in %s, and restart "+
			"containerd",
			dir, source)
	}
	for _, other := range dirs {
		if c.same(other, dir) {
			return ""
		}
	}
	return fmt.Sprintf("containerd does not read this, but %s: set config_path to %q in %s, and restart containerd", said, dir, source)
}

// sociConfig is the file of the snapshotter SOCI. It is not among those that a pod of the chart sees.
const sociConfig = "/etc/soci-snapshotter-grpc/config.toml"

// bypass says why containerd gets layers from the registry although it reads the files; "" if it does not.
func (c client) bypass(to deploy.Server) string {
	main, _ := c.readContainerdFile(containerdConfig) // unread reports errors
	images, _ := c.imageSettings(containerdConfig, cmp.Or(c.containerd, main.likelyRelease()))
	if images["snapshotter"] != "soci" && at(images, []string{"containerd"})["snapshotter"] != "soci" {
		return ""
	}
	var soci map[string]any
	_, err := toml.DecodeFile(c.find(sociConfig), &soci)
	if (err == nil || c.isHere()) && at(soci, []string{"pull_modes", "parallel_pull_unpack"})["enable"] != true {
		return ""
	}
	return fmt.Sprintf("layers bypass tidepool, because SOCI's parallel mode fetches them directly from the registry: turn that off (on EKS, the "+
		"feature gate FastImagePull), or prefix image names with %s/", to.HostPort())
}

// placeOfPath is the table of containerd's main file in which config_path takes effect.
func (c client) placeOfPath(main containerdFile) string {
	table := func(plugin string) string { return fmt.Sprintf("[plugins.%q.registry]", plugin) }
	switch {
	case main.Version >= 3:
		return table(imagesPlugin)
	case main.Version == 2:
		return table(criPlugin2)
	case len(main.Plugins) == 0: // all releases read a file of version 2
		return "version = 2 and " + table(criPlugin2)
	case c.containerd >= containerd20:
		return table(imagesPlugin)
	case c.containerd > 0:
		return table(criPlugin1)
	}
	return table(criPlugin1) + ", or for containerd 2 " + table(imagesPlugin)
}

// same reports whether two directories are one. In a container, one directory of the machine may be in two places.
func (c client) same(one, other string) bool {
	if path.Clean(one) == path.Clean(other) {
		return true
	}
	a, errA := c.locate(one)
	b, errB := c.locate(other)
	if errA != nil || errB != nil {
		return false
	}
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
