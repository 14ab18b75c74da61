package bundle

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// registryRoot is where distribution keeps its files, also within the archives of oc-mirror.
const registryRoot = "docker/registry/v2"

var (
	// registryPath splits a path at the first registryRoot. It also matches a part of that at the end, which may be a link.
	registryPath = regexp.MustCompile(`^((?:[^/]+/)*?)docker(?:/registry(?:/v2(?:/(.*))?)?)?$`)

	// reachablePath matches the paths below registryRoot that a request can lead to. Names such as .snapshot and lost+found are not.
	reachablePath = regexp.MustCompile(`^(?:(?:blobs|repositories)(?:/\w[\w.:-]*)*)?$`)
)

// isIgnoredByRegistry reports whether a path below registryRoot has nothing that distribution serves.
func isIgnoredByRegistry(name string) bool {
	return !reachablePath.MatchString(name) || strings.Contains(name+"/", "/_uploads/") && !strings.Contains(name, "/_manifests/")
}

// enterRegistry keeps only the files that distribution would see, by their paths below registryRoot. The registry at the top wins over
// deeper ones, which are snapshots or backups. It reports whether there is a registry.
func (f *files) enterRegistry() (bool, error) {
	roots := map[string]bool{}
	for name := range f.all {
		if m := registryPath.FindStringSubmatch(name); m != nil && (strings.HasSuffix(m[2], "/link") || strings.HasSuffix(m[2], "/data")) {
			roots[m[1]] = true
		}
		f.isFromOCMirror = f.isFromOCMirror || strings.HasPrefix(name, ocMirrorDir+"/")
	}
	for name := range f.unreadable {
		if m := registryPath.FindStringSubmatch(name); m != nil && (m[1] == "" || m[2] != "") {
			roots[m[1]] = true
		}
	}
	if len(roots) == 0 {
		return false, nil
	}
	sorted := slices.Sorted(maps.Keys(roots))
	root := sorted[0]
	if root != "" && len(sorted) > 1 {
		return false, fmt.Errorf("it has %d registries in directories, such as %.200q and %.200q: specify the directory of one of them",
			len(sorted), root, sorted[1])
	}
	f.all = insideRegistry(f.all, root)
	f.tagTimes = insideRegistry(f.tagTimes, root)
	maps.DeleteFunc(f.unreadable, func(name string, _ error) bool { // they keep their full paths, for the user
		m := registryPath.FindStringSubmatch(name)
		return m == nil || m[1] != root || isIgnoredByRegistry(m[2])
	})
	return true, nil
}

func insideRegistry[T any](byPath map[string]T, root string) map[string]T {
	inside := map[string]T{}
	for name, value := range byPath {
		if rest, ok := strings.CutPrefix(name, root+registryRoot+"/"); ok && !isIgnoredByRegistry(rest) {
			inside[rest] = value
		}
	}
	return inside
}
