package config

import (
	"os"
	"path/filepath"
	"strings"
)

// fileValues are the keys that the systemd unit and the container image override with variables, as the file has them.
type fileValues struct {
	data             string
	listen           Address
	dataAt, listenAt Origin
}

// checkOverrides rejects a key that a variable overrides to the operator's harm, because users of the unit and the image do not see their
// variables. Following the file instead would hide the stored images, or close a container's published port.
func (l *loader) checkOverrides(file fileValues) {
	if l.isClient {
		return
	}
	if name := l.Origin("data").Variable; name != "" && file.dataAt.File != "" && !isSameDirectory(l.expandOverridden(file.data), l.Data) {
		l.fault(file.dataAt, "data: %s contradicts %s=%s, where the images are stored: remove this key. To use another disk, mount it at %[3]s, "+
			"or move the data and change the variable", file.data, name, l.Data)
	}
	if name := l.Origin("listen").Variable; name != "" && file.listenAt.File != "" && l.Listen.Public() && !file.listen.Public() {
		l.fault(file.listenAt, "listen: %s contradicts %s=%s, which accepts other hosts: remove this key. To keep a container's port local, "+
			"publish it on 127.0.0.1", file.listen, name, l.Listen)
	}
}

// expandOverridden expands a path that is not in effect, and in which an unset variable is therefore no error.
func (l *loader) expandOverridden(path string) string {
	path = os.Expand(path, func(name string) string { return l.env[name] })
	if rest, isInHome := strings.CutPrefix(path, "~/"); isInHome {
		return filepath.Join(l.env["HOME"], rest)
	}
	return path
}

// isSameDirectory sees through links and bind mounts. Before the first start, neither path need exist.
func isSameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return filepath.Clean(a) == filepath.Clean(b) || errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
