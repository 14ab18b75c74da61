package config

import (
	"os"
	"path/filepath"
	"strings"
)

// fileValues are the keys that the systemd unit, the container image or a Compose file overrides with variables, as the file has them.
type fileValues struct {
	data                            string
	listen                          Address
	pullPrivate                     PullPrivate
	dataAt, listenAt, pullPrivateAt Origin
}

// valuesOfFile must be called before the environment is read.
func (l *loader) valuesOfFile() fileValues {
	return fileValues{
		data: l.Data, listen: l.Listen, pullPrivate: l.Access.PullPrivate,
		dataAt: l.Origin("data"), listenAt: l.Origin("listen"), pullPrivateAt: l.Origin("access.pull_private"),
	}
}

// checkOverrides rejects a key that a variable overrides to the operator's harm, because users of the unit and the image do not see their
// variables. Following the file instead would hide the stored images, close a container's published port, or deny running
// workloads their images.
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
	if name := l.Origin("access.pull_private").Variable; name != "" && file.pullPrivate == PullUsers && l.Access.PullPrivate == PullAnyone {
		l.fault(file.pullPrivateAt, "access.pull_private: users contradicts %s=anyone, which gives every client the private images: "+
			"unset the variable (see Compose's .env, or the service's environment), or remove this key", name)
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
