package setup

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/BurntSushi/toml"
)

// release is a minor release of containerd: 2.4 is 204.
type release int

// Releases that read their configuration in another way than those before.
const (
	containerd17 release = 107 // a pattern is relative to the file that imports it
	containerd20 release = 200 // the CRI plugin was split, and tables are merged
	containerd21 release = 201 // pulls by its transfer service, which takes config_path for one directory
	containerd22 release = 202 // config_path has a default
	containerd23 release = 203 // each file is migrated by itself
	containerd24 release = 204
)

// The names that the settings for pulls have by the version of a file: 1, 2, and 3 or later.
const (
	criPlugin1   = "cri"
	criPlugin2   = "io.containerd.grpc.v1.cri"
	imagesPlugin = "io.containerd.cri.v1.images"
)

var releaseOf = regexp.MustCompile(`^containerd \S+ v?([0-9]+)\.([0-9]+)\.`)

// installedContainerd asks this machine's containerd for its release, once; 0: there is none that answers.
var installedContainerd = sync.OnceValue(func() release {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "containerd", "--version").Output()
	m := releaseOf.FindSubmatch(out)
	if m == nil {
		return 0
	}
	major, _ := strconv.Atoi(string(m[1]))
	minor, _ := strconv.Atoi(string(m[2]))
	return release(100*major + minor)
})

// knowsReferrers reports whether all that read containerd's files know the capability to list referrers. nerdctl has a library of
// its own for them, which may be older.
func (c client) knowsReferrers() bool {
	if c.name != "containerd" && c.name != "nerdctl" {
		return false
	}
	r := c.containerd
	if r == 0 {
		if main, err := c.readContainerdFile(containerdConfig); err == nil && main.Version >= 4 { // only 2.3 and later read it
			r = containerd23
		}
	}
	_, err := exec.LookPath("nerdctl")
	return r >= containerd22 && (err != nil || c.containerd == 0)
}

// likelyRelease is one that the file was written for. Later ones read it too, some of them in another way.
func (f containerdFile) likelyRelease() release {
	switch {
	case f.Version <= 2 && f.Plugins[imagesPlugin] == nil: // AKS has version 2 with the tables of containerd 2
		return containerd17
	case f.Version <= 3:
		return containerd22
	}
	return containerd24
}

// containerdFile is a file of containerd's configuration.
type containerdFile struct {
	Version  int
	Imports  []string
	Disabled []string `toml:"disabled_plugins"`
	Plugins  map[string]any
}

func (c client) readContainerdFile(name string) (f containerdFile, err error) {
	at, err := c.locate(name)
	if err == nil && exists(at) {
		_, err = toml.DecodeFile(at, &f)
	}
	if err != nil {
		return f, fmt.Errorf("containerd cannot read %s: %w", at, err)
	}
	return f, nil
}

// imageSettings are what a release of containerd takes from the file of that name, and from those that it imports, for pulls.
func (c client) imageSettings(main string, r release) (map[string]any, error) {
	return c.mergedImageSettings(c.withImports(main, r), r)
}

// withImports returns a file and those that it imports, in the order in which a release reads them.
func (c client) withImports(main string, r release) []string {
	names := []string{main}
	for i := 0; i < len(names); i++ {
		f, _ := c.readContainerdFile(names[i]) // mergedImageSettings reports the error
		for _, name := range c.imported(names[i], f.Imports, r) {
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// sourceOfConfigPath returns the last imported file that changes config_path, or else the main one. Before containerd 2, a file resets
// it just by setting any other key of the same plugin.
func (c client) sourceOfConfigPath(r release) string {
	names := c.withImports(containerdConfig, r)
	configPath := func(files int) string {
		images, _ := c.mergedImageSettings(names[:files], r) // the caller has read them all
		dirs, _ := at(images, []string{"registry"})["config_path"].(string)
		return dirs
	}
	last := len(names) - 1
	for last > 0 && configPath(last) == configPath(last+1) {
		last--
	}
	return names[last]
}

func (c client) mergedImageSettings(names []string, r release) (map[string]any, error) {
	all := containerdFile{Version: 1, Plugins: map[string]any{}}
	switch {
	case r >= containerd23:
		all.Version = 4
	case r >= containerd20:
		all.Version = 3
	}
	newest := all.Version
	for _, name := range names {
		f, err := c.readContainerdFile(name)
		if err != nil {
			return nil, err
		}
		all.add(f, r)
	}
	if r < containerd20 {
		plugin := criPlugin2
		if all.Version < 2 {
			plugin = criPlugin1
		}
		return at(all.Plugins, []string{plugin}), nil
	}
	if all.Version < newest {
		migrate(all.Plugins)
	}
	return at(all.Plugins, []string{imagesPlugin}), nil
}

// add merges a file that is read later into f.
func (f *containerdFile) add(more containerdFile, r release) {
	if r < containerd20 {
		maps.Copy(f.Plugins, more.Plugins) // whole tables
	} else {
		if more.Version < 2 {
			if cri, ok := more.Plugins[criPlugin1]; ok {
				more.Plugins[criPlugin2] = cri
			}
			if r < containerd23 {
				more.Version = f.Version
			}
		}
		if r >= containerd23 && more.Version < f.Version {
			migrate(more.Plugins)
			more.Version = f.Version
		}
		merge(f.Plugins, more.Plugins)
	}
	if more.Version > 0 {
		f.Version = more.Version
	}
}

// migrate copies the settings for pulls to where containerd 2 has them.
func migrate(plugins map[string]any) {
	old, ok := plugins[criPlugin2].(map[string]any)
	if !ok {
		return
	}
	images := maps.Clone(at(plugins, []string{imagesPlugin}))
	if images == nil {
		images = map[string]any{}
	}
	move := func(from map[string]any, keys ...string) {
		for _, key := range keys {
			if v, ok := from[key]; ok {
				images[key] = v
			}
		}
	}
	move(old, "registry", "max_concurrent_downloads", "image_pull_with_sync_fs")
	if inner := at(old, []string{"containerd"}); inner["runtimes"] != nil { // it looks no further without them
		move(inner, "snapshotter", "disable_snapshot_annotations", "discard_unpacked_layers")
	}
	plugins[imagesPlugin] = images
}

// merge puts the values of from into those of to, but for empty ones.
func merge(to, from map[string]any) {
	for key, value := range from {
		old, there := to[key]
		inner, isTable := value.(map[string]any)
		outer, wasTable := old.(map[string]any)
		switch {
		case isTable && wasTable:
			merge(outer, inner)
		case !there || !reflect.ValueOf(value).IsZero():
			to[key] = value
		}
	}
}

// imported are the files that one imports, in the order in which containerd reads them.
func (c client) imported(by string, patterns []string, r release) (names []string) {
	for _, name := range patterns {
		pattern := strings.Contains(name, "*")
		if !path.IsAbs(name) {
			if pattern && r < containerd17 {
				continue // it is relative to containerd's working directory
			}
			name = path.Join(path.Dir(by), name)
		}
		if !pattern {
			names = append(names, path.Clean(name))
			continue
		}
		dir := path.Dir(name[:strings.Index(name, "*")] + "*") // what has no wildcard, so that links in it lead within the root
		at, err := c.locate(dir)
		if err != nil {
			continue
		}
		files, _ := filepath.Glob(at + strings.TrimPrefix(name, dir))
		for _, file := range files {
			names = append(names, path.Join(dir, filepath.ToSlash(strings.TrimPrefix(file, at))))
		}
	}
	return names
}

// pullsLocally reports whether a release pulls images by itself, and not by its transfer service. It does for settings that the
// service does not know.
func pullsLocally(images map[string]any, r release) bool {
	registry := at(images, []string{"registry"})
	isSet := func(key string) bool { return len(at(registry, []string{key})) > 0 }
	if r < containerd21 || isSet("mirrors") || isSet("configs") || isSet("auths") {
		return true
	}
	downloads, said := images["max_concurrent_downloads"]
	return said && downloads != int64(3) || images["disable_snapshot_annotations"] == false ||
		images["use_local_image_pull"] == true || images["discard_unpacked_layers"] == true || images["image_pull_with_sync_fs"] == true
}
