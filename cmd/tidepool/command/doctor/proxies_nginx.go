package doctor

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	nginx "github.com/tufanbarisyildirim/gonginx/config"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config/convert"
)

// directive is one of nginx. What its files include is in its place.
type directive struct {
	name, file string
	args       []string
	block      []directive
}

// nginxFiles reads and judges the configuration of nginx.
type nginxFiles struct {
	root     string
	ours     *regexp.Regexp
	named    map[string]bool // upstream blocks and variables that stand for one of our addresses
	remedies []string
}

// nginxHiding returns what to do about each location that leads to one of our addresses and hides its clients.
func nginxHiding(root string, ours *regexp.Regexp) (remedies []string) {
	n := nginxFiles{root: root, ours: ours, named: map[string]bool{}}
	all := n.read(0, "/etc/nginx/nginx.conf")
	if len(all) == 0 {
		all = n.read(0, "conf.d/*", "sites-enabled/*")
	}
	n.learn(all)
	n.judge(directive{block: all}, false)
	return n.remedies
}

// maxIncludes is how deep files may include others. It ends a loop.
const maxIncludes = 6

func (n *nginxFiles) read(depth int, patterns ...string) (all []directive) {
	for _, pattern := range patterns {
		if !path.IsAbs(pattern) {
			pattern = "/etc/nginx/" + pattern
		}
		for _, file := range globIn(n.root, pattern) {
			text, _ := textfile.Read(file) // what cannot be read is not judged
			parsed, err := convert.ParseNginx(string(text))
			if err != nil && n.ours.Match(text) {
				n.remedies = append(n.remedies, fmt.Sprintf("make sure that each location in %s sends X-Forwarded-For: the file cannot be parsed (%v)",
					file, err))
			}
			all = append(all, n.expand(depth, file, parsed)...)
		}
	}
	return all
}

func (n *nginxFiles) expand(depth int, file string, parsed []nginx.IDirective) (all []directive) {
	for _, x := range parsed {
		d := directive{name: x.GetName(), file: file, args: convert.Arguments(x)}
		if d.name == "include" && depth < maxIncludes {
			all = append(all, n.read(depth+1, d.args...)...)
			continue
		}
		if x.GetBlock() != nil {
			d.block = n.expand(depth, file, x.GetBlock().GetDirectives())
		}
		all = append(all, d)
	}
	return all
}

// learn finds the names that stand for our addresses.
func (n *nginxFiles) learn(all []directive) {
	hasOurs := func(d directive) bool { return slices.ContainsFunc(d.args, n.ours.MatchString) }
	for _, d := range all {
		if len(d.args) > 0 && (d.name == "upstream" && slices.ContainsFunc(d.block, hasOurs) || d.name == "set" && hasOurs(d)) {
			n.named[d.args[0]] = true
		}
		n.learn(d.block)
	}
}

var (
	// nginxTarget finds the host or the variable in the address of proxy_pass.
	nginxTarget = regexp.MustCompile(`^(?:https?://)?(\$?[^/$]*)`)
	// nginxTells matches a header that marks a request as passed on. One that the client has sent may be empty, and is then left out.
	nginxTells = regexp.MustCompile(`(?i)^(X-Forwarded-\S+|X-Real-IP|Forwarded) \S`)
)

// judge looks at a block and those in it. A block has the headers of the one around it only if it sets none itself.
func (n *nginxFiles) judge(outer directive, tells bool) {
	if headers := slices.DeleteFunc(slices.Clone(outer.block), func(d directive) bool { return d.name != "proxy_set_header" }); len(headers) > 0 {
		tells = slices.ContainsFunc(headers, func(d directive) bool {
			return nginxTells.MatchString(strings.Join(d.args, " ")) && !strings.HasPrefix(d.args[len(d.args)-1], "$http_")
		})
	}
	for _, d := range outer.block {
		n.judge(d, tells)
		if d.name != "proxy_pass" || len(d.args) == 0 || !n.ours.MatchString(d.args[0]) && !n.named[nginxTarget.FindStringSubmatch(d.args[0])[1]] {
			continue
		}
		where := strings.Join(append([]string{outer.name}, outer.args...), " ") + " in " + d.file
		if outer.name == "server" { // of a stream
			n.remedies = append(n.remedies, fmt.Sprintf(passesBytes, where))
		} else if !tells {
			n.remedies = append(n.remedies, "add this to "+where+": proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for")
		}
	}
}
