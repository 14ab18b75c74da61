package setup

import (
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/deploy"
)

// obstacle is a reason why a client does not pull through the server although a file leads it there.
type obstacle struct {
	why    string
	partly bool // it is about some images of a registry, about other registries, or about some versions of the client
}

// obstacles says of other files that the client heeds them instead of those that tidepool writes, and for what. What cannot
// be read is passed over: the files are none of ours.
func (c client) obstacles(to deploy.Server) (all []obstacle) {
	if why := c.inSnap(); why != "" {
		return []obstacle{{why: why}}
	}
	switch c.name {
	case "containerd", "nerdctl":
		all = c.hostsOfOthers(to)
	case "docker":
		if file := c.find("/etc/docker/certs.d/docker.io/hosts.toml", "/etc/docker/certs.d/_default/hosts.toml"); file != "" &&
			!to.NoFallback && !leadsTo(read(file), to.Address) {
			all = []obstacle{{file + " takes precedence for docker.io if docker uses the containerd image store", true}}
		}
		all = append(all, obstacle{c.untrustedMirror(to), true}, obstacle{c.unlistedLoopback(to), true}, obstacle{c.buildsBypass(to), true})
	case "k3s":
		all = c.mirrorsOfOthers(to)
	case "podman", "crio":
		all = append(c.tablesOfOthers(to), c.lostSignatures(to)...)
	}
	return slices.DeleteFunc(append(all, obstacle{why: c.viaProxy(to)}), func(o obstacle) bool { return o.why == "" })
}

// others are the reasons of all obstacles.
func (c client) others(to deploy.Server) (all []string) {
	for _, o := range c.obstacles(to) {
		all = append(all, o.why)
	}
	return all
}

// find is the first of these files that is there; "": none is.
func (c client) find(names ...string) string {
	for _, name := range names {
		if at, err := c.locate(name); err == nil && exists(at) {
			return at
		}
	}
	return ""
}

// read is what a file says, without comments; "" where it cannot be read.
func read(name string) string {
	b, _ := textfile.Read(name)
	return regexp.MustCompile(`(?m)^\s*#.*$`).ReplaceAllString(string(b), "")
}

// isConfiguredElsewhere reports whether containerd's files are in a directory without a configuration, so for a machine that may get one
// later, as a node of kind does.
func (c client) isConfiguredElsewhere() bool {
	return c.name == "containerd" && !c.isHere() && c.find(containerdConfig) == ""
}

// hostsOfOthers says why containerd does not read its directory with our files, and names files there that stand before the one
// for all registries.
func (c client) hostsOfOthers(to deploy.Server) (all []obstacle) {
	if c.name == "containerd" {
		all = []obstacle{{c.unread(), c.isConfiguredElsewhere()}, {why: c.bypass(to)}}
	}
	if !to.AnyUpstream {
		return all
	}
	dir, err := c.locate(deploy.CertsDir(c.name))
	if err != nil {
		return all
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*", "hosts.toml"))
	for _, name := range files {
		if f, err := open(name); err == nil && f.record == nil && !leadsTo(f.text, to.Address) {
			all = append(all, obstacle{name + " takes precedence for " + filepath.Base(filepath.Dir(name)), true})
		}
	}
	return all
}

// mirrorsOfOthers are the rewrites of k3s, which it applies to the names that tidepool is asked for too, and registries
// with mirrors of their own, for which those for all do not count.
func (c client) mirrorsOfOthers(to deploy.Server) (all []obstacle) {
	f, err := c.open("/etc/rancher/k3s/registries.yaml")
	if err != nil {
		return nil
	}
	said, _, err := readYAML(f.text)
	if err != nil {
		return nil
	}
	registries := at(said, []string{"mirrors"})
	for _, name := range slices.Sorted(maps.Keys(registries)) {
		mirror := at(registries, []string{name})
		ours := leadsTo(fmt.Sprintf("%q", mirror["endpoint"]), to.Address)
		switch {
		case ours && mirror["rewrite"] != nil:
			all = append(all, obstacle{why: "the rewrite there changes the names that are requested from tidepool for images of " + name})
		case !ours && to.AnyUpstream:
			all = append(all, obstacle{"the mirrors there take precedence for " + name, true})
		}
	}
	if _, hasRewrite := fallbacksOfAll(said, to.Address); hasRewrite {
		const why = `the mirror "*" there is not the fallback for tidepool's registries, because its rewrite would apply to tidepool too`
		all = append(all, obstacle{why, true})
	}
	return all
}

// tablesOfOthers says that podman does not read our file, or which tables it heeds instead of ours, also for a part of a registry.
func (c client) tablesOfOthers(to deploy.Server) (all []obstacle) {
	ours, files := c.find(registriesDir+"/tidepool.conf"), c.registriesConfs()
	if ours == "" {
		return nil
	}
	if !slices.Contains(files, ours) {
		return []obstacle{{why: c.whyUnread()}}
	}
	led := tablesIn([]string{ours})
	for _, t := range tablesIn(files) {
		registry, _, part := strings.Cut(t.Prefix, "/")
		isLed := func(o registryTable) bool { return o.Prefix == registry || o.Prefix == t.Prefix }
		if t.file != ours && slices.ContainsFunc(led, isLed) && !t.leadsTo(to.Address) {
			all = append(all, obstacle{t.file + " takes precedence for " + t.Prefix, part})
		}
	}
	return all
}

// flags refuses to write what dockerd is told by flags already: it does not start where both say it.
func (c client) flags(to deploy.Server) error {
	_, text := deploy.Client("docker", to)
	for _, at := range c.serviceFiles() {
		for _, both := range [][2]string{{"--registry-mirror", mirrorsKey}, {"--insecure-registry", insecureKey}} {
			flag, key := both[0], both[1]
			if strings.Contains(text, key) && strings.Contains(read(at), flag) {
				return fmt.Errorf("docker would not start: %s passes it %s, which daemon.json must not set too: move it there, as %s, and run this command "+
					"again", at,
					flag, key)
			}
		}
	}
	return nil
}
