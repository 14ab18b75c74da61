package convert

import (
	"cmp"
	"net/url"
	"slices"
)

// anyHost is the key of hosts whose hosted registry answers for every registry, as distribution does.
const anyHost = "*"

// hasDirectory reports whether distribution stores its images in a file system.
func (s values) hasDirectory() bool {
	_, hasDefaults := s["storage.filesystem"]
	return hasDefaults || s["storage"] == "filesystem" || len(s.below("storage.filesystem")) > 0
}

// takeOverDirectory configures the hosted registry into which tidepool import copies distribution's directory.
func (d *document) takeOverDirectory(s values) {
	const name = unnamedRegistry // not that of http.host: clients never see it, and so the manual's import command fits every registry
	if u, err := url.Parse(d.Access.URL); err == nil && u.Host != "" {
		// Until the switch, access.url would send logins to distribution.
		d.note("http.host: behind a reverse proxy, set access.url to %s://%s when you switch, and not before", u.Scheme, u.Host)
	}
	d.Access.URL = ""
	d.DefaultUpstream = name
	d.WellKnown = new(false)
	d.Upstreams[name] = &registry{Type: "hosted"}
	d.Hosts[anyHost] = name

	dir := cmp.Or(s.take("storage.filesystem.rootdirectory"), "/var/lib/registry")
	d.note("copy the images as docs/moving.md describes, with this host's path for %s: tidepool import DIRECTORY --name %s", dir, name)
	d.note("keep that directory: it is the way back")
	d.unneeded = append(d.unneeded, s.below("storage.filesystem")...)
	for _, key := range append(s.below("storage.filesystem"), "storage.filesystem", "storage") {
		delete(s, key)
	}
}

// noteImportRule says how to import the images if the rules allow no pushes.
func (d *document) noteImportRule() {
	if d.Access.Open || slices.ContainsFunc(d.Access.Rules, func(r rule) bool { return slices.Contains(r.May, "push") }) {
		return
	}
	d.note(`for the import, put {who: "network:127.0.0.1", may: [pull, push]} first in access.rules; it admits all users of this host and ` +
		"a reverse proxy's clients, so remove it before you change listen")
}
