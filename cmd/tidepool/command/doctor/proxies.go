package doctor

import (
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// proxies finds reverse proxies on this machine that hide whose requests they pass on. Without rules, or by a rule for this machine's address,
// programs here may do more than others, and whoever reaches such a proxy looks like one of them. Caddy, Traefik and Apache always say it.
func (e Examination) proxies() (found []Finding) {
	isLocal := func(w access.Who) bool { return strings.HasPrefix(string(w), "network:127.") || w == "network:::1" }
	byRule := slices.ContainsFunc(e.Config.Access.Rules, func(p config.Permission) bool { return len(p.May) > 0 && slices.ContainsFunc(p.Who, isLocal) })
	if e.Config.Access.Open || len(e.Config.Access.Rules) > 0 && !byRule {
		return nil
	}
	var ports []string
	for _, address := range []config.Address{e.Config.Listen, e.Config.Admin} {
		if _, port, err := net.SplitHostPort(string(address)); err == nil && (byRule || !address.Public()) {
			ports = append(ports, port)
		}
	}
	if len(ports) == 0 {
		return nil
	}
	ours := regexp.MustCompile(`(127\.\d+\.\d+\.\d+|localhost|\[::1\]|0\.0\.0\.0):(` + strings.Join(ports, "|") + `)\b`)
	for _, program := range []struct {
		name     string
		remedies []string
	}{{"nginx", nginxHiding(e.Root, ours)}, {"haproxy", haproxyHiding(e.Root, ours)}} {
		if len(program.remedies) > 0 {
			found = append(found, problem("proxy "+program.name, strings.Join(program.remedies, "; "),
				"anyone who reaches it can do what local clients may do without authentication, such as push, because it does not mark requests as coming "+
					"from another host"))
		}
	}
	return found
}

// passesBytes is the remedy for a proxy that does not read requests.
const passesBytes = "%s forwards connections, not requests: use access.rules that do not trust this host's address"

// haproxySection is a part of HAProxy's configuration.
type haproxySection struct {
	kind, name, file string
	tells, isTCP     bool // with what it has of the defaults before it
	isOurs           bool
	backends         []string
}

var haproxyTells = regexp.MustCompile(`(?i)^(option forward(for|ed)|http-request (set|add)-header (X-Forwarded-|X-Real-IP|Forwarded))`)

// haproxyHiding returns what to do about each backend that leads to one of our addresses and hides its clients.
func haproxyHiding(root string, ours *regexp.Regexp) (remedies []string) {
	sections := haproxySections(root, ours)
	for _, s := range sections {
		frontends := slices.DeleteFunc(slices.Clone(sections), func(f *haproxySection) bool { return !slices.Contains(f.backends, s.name) })
		allTell := len(frontends) > 0 && !slices.ContainsFunc(frontends, func(f *haproxySection) bool { return !f.tells })
		where := fmt.Sprintf("%s %s in %s", s.kind, s.name, s.file)
		switch {
		case s.isOurs && s.isTCP:
			remedies = append(remedies, fmt.Sprintf(passesBytes, where))
		case s.isOurs && !s.tells && !allTell:
			remedies = append(remedies, "add this to "+where+": option forwardfor")
		}
	}
	return remedies
}

func haproxySections(root string, ours *regexp.Regexp) (all []*haproxySection) {
	defaults := &haproxySection{}
	s := defaults
	for _, file := range globIn(root, "etc/haproxy/*.cfg", "etc/haproxy/conf.d/*") {
		text, _ := textfile.Read(file) // what cannot be read is not judged
		for line := range strings.Lines(string(text)) {
			line, _, _ = strings.Cut(line, "#")
			words := append(strings.Fields(line), "", "")
			switch words[0] {
			case "defaults":
				defaults = &haproxySection{}
				s = defaults
			case "frontend", "backend", "listen":
				s = &haproxySection{kind: words[0], name: words[1], file: file, tells: defaults.tells, isTCP: defaults.isTCP}
				all = append(all, s)
			case "mode":
				s.isTCP = words[1] == "tcp"
			case "server":
				s.isOurs = s.isOurs || ours.MatchString(words[2])
			case "use_backend", "default_backend":
				s.backends = append(s.backends, words[1])
			default:
				s.tells = s.tells || haproxyTells.MatchString(strings.Join(words, " "))
			}
		}
	}
	return all
}

// globIn returns the files below root that match some patterns.
func globIn(root string, patterns ...string) (all []string) {
	for _, pattern := range patterns {
		names, _ := filepath.Glob(filepath.Join(root, pattern)) // a pattern that is not valid matches nothing
		all = append(all, names...)
	}
	return all
}
