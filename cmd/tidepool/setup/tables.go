package setup

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/tidepool-oci/tidepool/deploy"
)

// tables is a TOML file in which tidepool's tables stand behind those of others. A table is taken out as a whole, with
// what others wrote into it.
type tables struct {
	client  string
	text    string // tidepool's tables
	address string
}

// mark stands before what is ours, for whoever finds it there.
const mark = "# Written by `tidepool setup --write`; `--undo` takes it out again.\n"

func (t tables) merge(text string) (string, error) {
	for _, earlier := range serversIn(text) {
		if earlier != strings.TrimPrefix(t.address, "https://") {
			text, _ = t.remove(text, earlier) // it cannot fail
		}
	}
	if rest := strings.Replace(text, t.text, "", 1); rest != text && !leadsTo(rest, t.address) {
		return text, nil
	}
	text, err := t.remove(text, t.address) // what was written there by hand, or for other registries
	if err != nil {
		return "", err
	}
	if t.client == "buildkit" && t.clash(text) {
		return "", fmt.Errorf("it already has mirrors for some of the registries, and buildkitd does not start with duplicates: manually add the "+
			"output of `tidepool setup buildkit --address %s`", t.address)
	}
	return ended(text) + mark + t.text, nil
}

// serversIn returns the servers for which a registries.conf has tables of the form that setup prints, whoever has put them there. Of two
// tables with one prefix, Podman takes the first.
func serversIn(text string) (addresses []string) {
	var conf struct{ Registry []registryTable }
	_, _ = toml.Decode(text, &conf) // a file of another kind has none
	for _, t := range conf.Registry {
		for _, location := range append(t.locations(), t.Location) {
			address, ok := strings.CutSuffix(location, "/"+deploy.PathName(t.Prefix))
			if ok && slices.ContainsFunc(conf.Registry, func(o registryTable) bool { return o.Prefix == "" && o.Location == address }) {
				addresses = append(addresses, address)
			}
		}
	}
	return slices.Compact(addresses)
}

// clash reports whether text has one of our tables, in whatever form.
func (t tables) clash(text string) bool {
	ours := map[string]bool{"registry": true}
	for _, part := range split(t.text) {
		ours[part.name] = true
	}
	return slices.ContainsFunc(split(text), func(p part) bool {
		return p.name != "" && ours[p.name] || p.name == "" && inline.MatchString(p.text)
	})
}

var inline = regexp.MustCompile(`(?m)^\s*registry\s*[.=]`)

func (tables) remove(text, address string) (string, error) {
	var left strings.Builder
	for _, part := range split(strings.Replace(text, mark, "", 1)) {
		if part.name == "" || !leadsTo(part.text, address) {
			left.WriteString(part.text)
		}
	}
	if left.Len() == len(text) {
		return text, nil
	}
	return left.String(), nil
}

// part is a table of a TOML file with the tables below it; or what stands before the first, or comments between two.
type part struct{ name, text string }

var header = regexp.MustCompile(`^\s*\[+\s*((?:"[^"]*"|'[^']*'|[^\]"'])+?)\s*\]`)

// split cuts a TOML file into its parts.
func split(text string) (all []part) {
	var p part
	var comments string // they belong to what comes behind them
	end := func() {
		if p.text != "" {
			all = append(all, p)
		}
		p = part{}
	}
	for line := range strings.Lines(text) {
		switch m := header.FindStringSubmatch(line); {
		case m != nil && (p.name == "" || !strings.HasPrefix(m[1], p.name+".")):
			end()
			if comments != "" {
				all = append(all, part{text: comments})
			}
			p, comments = part{m[1], line}, ""
		case strings.HasPrefix(strings.TrimSpace(line), "#"):
			comments += line
		default:
			p.text, comments = p.text+comments+line, ""
		}
	}
	end()
	if comments != "" {
		all = append(all, part{text: comments})
	}
	return all
}
