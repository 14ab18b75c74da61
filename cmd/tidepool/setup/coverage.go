package setup

import (
	"strings"

	"github.com/tidepool-oci/tidepool/deploy"
)

// recordSelection notes whether the registries were chosen by name. That can change while the file itself stays the same.
func (c client) recordSelection(name string, isSelection bool) error {
	f, err := c.open(name)
	if err != nil || f.record == nil || f.record.IsSelection == isSelection {
		return f.failed(err)
	}
	f.record.IsSelection = isSelection
	var w transaction
	w.record(f, *f.record)
	return f.failed(w.done())
}

// InstalledServer returns the server that Write has configured for a client, and the registries that the client's files now send there.
// Address is empty if nothing is installed, or if the files cannot be read, which Check reports.
func InstalledServer(root, name string) (to deploy.Server) {
	c, err := find(root, name)
	if err != nil {
		return to
	}
	files, _ := c.files()
	for _, name := range files {
		if f, err := c.open(name); err == nil && f.record != nil {
			to.Address = f.record.Address
			to.IsSelection = to.IsSelection || f.record.IsSelection
		}
	}
	for _, m := range MirrorsOf(root, name) {
		if !strings.HasSuffix(m.URL, "://"+to.HostPort()) {
			continue
		}
		to.Registries = append(to.Registries, m.Registry)
		to.AnyUpstream = to.AnyUpstream || m.Registry == ""
		to.NoFallback = to.NoFallback || name == "docker" && m.Alone
	}
	return to
}
