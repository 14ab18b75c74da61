package convert

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/tufanbarisyildirim/gonginx/config"
	"github.com/tufanbarisyildirim/gonginx/parser"
)

// nginx reads a configuration of nginx whose servers cache registries (proxy_pass with proxy_cache).
func (d *document) nginx(text string) (err error) {
	all, err := ParseNginx(text)
	if err != nil {
		return err
	}
	n := nginxConf{d: d, names: map[string]string{}}
	n.learn(all)
	n.servers(all)
	if len(n.cached) == 0 {
		return errors.New("no proxy_pass for /v2/ points to a registry that this file identifies; to include all of nginx's files, use: nginx -T | " +
			"tidepool config import -")
	}
	d.DefaultUpstream, d.WellKnown = n.cached[0].upstream, new(false)
	n.listen()
	n.hosts()
	n.files()
	d.restrict(n.restrictions(all, text), "pull")
	if d.Access.Htpasswd != "" {
		d.note("%s may contain only bcrypt or argon2id hashes: reset other passwords with tidepool passwd", d.Access.Htpasswd)
	}
	n.rest(all)
	return nil
}

type nginxConf struct {
	d      *document
	names  map[string]string // first servers by the names of upstream blocks, and values by the names of variables
	cached []nginxServer
	loose  []config.IDirective // outside of the servers
}

// nginxServer is a server that leads to a registry.
type nginxServer struct {
	names    []string
	upstream string
	all      []config.IDirective // in it
}

// each calls fn for directives and those inside them, while fn returns true.
func each(all []config.IDirective, fn func(x config.IDirective) bool) {
	for _, x := range all {
		if fn(x) && x.GetBlock() != nil {
			each(x.GetBlock().GetDirectives(), fn)
		}
	}
}

// Arguments returns those of a directive of nginx, without quotes.
func Arguments(x config.IDirective) (args []string) {
	for _, p := range x.GetParameters() {
		args = append(args, strings.Trim(p.GetValue(), `"'`))
	}
	return args
}

// learn reads what other directives refer to.
func (n *nginxConf) learn(all []config.IDirective) {
	each(all, func(x config.IDirective) bool {
		args := Arguments(x)
		switch u, isPool := x.(*config.Upstream); {
		case isPool && len(u.UpstreamServers) > 0:
			n.names[u.UpstreamName] = u.UpstreamServers[0].Address
		case x.GetName() == "set" && len(args) == 2 && strings.HasPrefix(args[0], "$"):
			n.names[args[0]] = args[1]
		}
		return true
	})
}

// servers finds the servers that lead to registries.
func (n *nginxConf) servers(all []config.IDirective) {
	each(all, func(x config.IDirective) bool {
		if x.GetName() != "server" || x.GetBlock() == nil {
			n.loose = append(n.loose, x)
			return x.GetName() != "upstream"
		}
		s := nginxServer{all: x.GetBlock().GetDirectives()}
		for _, y := range s.all {
			if y.GetName() == "server_name" {
				s.names = append(s.names, Arguments(y)...)
			}
		}
		for _, y := range s.all {
			path := Arguments(y)
			if y.GetName() != "location" || len(path) == 0 ||
				!strings.HasPrefix(strings.TrimLeft(path[len(path)-1], "^"), "/v2") && path[len(path)-1] != "/" {
				continue
			}
			if isShadowed(path[len(path)-1], s.all) {
				continue
			}
			each([]config.IDirective{y}, func(z config.IDirective) bool {
				if to := Arguments(z); s.upstream == "" && z.GetName() == "proxy_pass" && len(to) == 1 {
					s.upstream, _ = n.d.upstream(n.apiURL(path[len(path)-1], to[0])) // others are not registries
				}
				return true
			})
		}
		if s.upstream != "" {
			n.cached = append(n.cached, s)
		}
		return false
	})
}

// expand replaces the names of variables by their values.
func (n *nginxConf) expand(text string) string {
	return os.Expand(text, func(name string) string {
		if v, ok := n.names["$"+name]; ok {
			return v
		}
		return "$" + name
	})
}

// isShadowed reports whether a location is / and gets no API requests, because nginx prefers a longer prefix beside it.
func isShadowed(location string, block []config.IDirective) bool {
	return location == "/" && slices.ContainsFunc(block, func(x config.IDirective) bool {
		prefix := strings.TrimPrefix(strings.Join(Arguments(x), " "), "^~ ")
		return x.GetName() == "location" && strings.TrimSuffix(prefix, "/") == "/v2"
	})
}

// apiURL returns the URL to which the proxy_pass of a location sends requests for /v2/, with variables and upstream blocks resolved.
func (n *nginxConf) apiURL(location, target string) string {
	target = strings.NewReplacer("$request_uri", "/v2/$", "$uri", "/v2/$").Replace(n.expand(target))
	scheme, rest, _ := strings.Cut(target, "://")
	host, path, hasPath := strings.Cut(rest, "/")
	path, _, hasVariable := strings.Cut("/"+path, "$") // the variable holds the rest of the request
	switch {                                           // nginx replaces the part of the request that the location matches with the path
	case !hasPath:
		path = "/v2/"
	case hasVariable:
	case strings.HasPrefix("/v2/", location):
		path += "/v2/"[len(location):]
	default:
		path = strings.TrimSuffix(path, strings.TrimPrefix(location, "/v2/"))
	}
	return scheme + "://" + strings.TrimSuffix(cmp.Or(n.names[host], host), ":443") + path
}

// value returns the first argument of a directive that is about the first server; "": there is none.
func (n *nginxConf) value(name string) (found string) {
	each(append(slices.Clone(n.cached[0].all), n.loose...), func(x config.IDirective) bool {
		if args := Arguments(x); found == "" && x.GetName() == name && len(args) > 0 {
			found = args[0]
		}
		return true
	})
	return found
}

// listen finds the address. tidepool has one: that with TLS, if there is one.
func (n *nginxConf) listen() {
	address, tls := ":80", false
	for _, x := range n.cached[0].all {
		args := Arguments(x)
		if x.GetName() != "listen" || len(args) == 0 || tls {
			continue
		}
		address, tls = args[0], slices.Contains(args, "ssl")
		if _, err := strconv.Atoi(address); err == nil {
			address = ":" + address
		} else if !strings.Contains(address, ":") || strings.HasSuffix(address, "]") {
			address += ":80"
		}
	}
	n.d.Listen = strings.Replace(address, "*:", ":", 1)
}

// hosts maps the names of the later servers to their upstreams. tidepool has only the first server's port, so a name keeps the registry
// that it has there, and a server that nginx tells apart only by its port gets a note.
func (n *nginxConf) hosts() {
	first, port := n.cached[0], listenPort(n.d.Listen)
	taken := map[string]string{}
	for _, name := range first.hostNames() {
		taken[strings.ToLower(name)] = first.upstream
	}
	for _, isAtPort := range []bool{true, false} {
		for _, s := range n.cached[1:] {
			if slices.Contains(s.ports(), port) != isAtPort {
				continue
			}
			names := s.hostNames()
			isLost := names == nil && s.upstream != first.upstream
			for _, name := range names {
				owner := taken[strings.ToLower(name)]
				if owner == "" && !isAtPort && first.hostNames() == nil { // the first server's clients may use any name
					owner = first.upstream
				}
				if owner != "" && owner != s.upstream {
					isLost = true
					continue
				}
				taken[strings.ToLower(name)] = s.upstream
				n.d.Hosts[name] = s.upstream
			}
			if isLost && !isAtPort {
				n.d.note("port %s served %s, but tidepool has only port %s: point those clients at it with tidepool setup, "+
					"or give %[2]s a name of its own under hosts", strings.Join(s.ports(), " and "), s.upstream, port)
			}
		}
	}
}

// hostNames returns the names of a server that can be keys of hosts.
func (s nginxServer) hostNames() (names []string) {
	for _, name := range s.names {
		if strings.Contains(name, ".") && !strings.ContainsAny(name, "*~") {
			names = append(names, name)
		}
	}
	return names
}

func (s nginxServer) ports() (ports []string) {
	for _, x := range s.all {
		if args := Arguments(x); x.GetName() == "listen" && len(args) > 0 {
			ports = append(ports, listenPort(args[0]))
		}
	}
	if ports == nil {
		return []string{"80"}
	}
	return slices.Compact(ports)
}

// listenPort returns the port in an argument of listen.
func listenPort(address string) string {
	port := address[strings.LastIndexByte(address, ':')+1:]
	if _, err := strconv.Atoi(port); err != nil {
		return "80"
	}
	return port
}

// files takes the files of certificates, the disk's size and the login.
func (n *nginxConf) files() {
	n.d.Access.TLSCert = n.value("ssl_certificate")
	n.d.Access.TLSKey = n.value("ssl_certificate_key")
	n.d.Upstreams[n.cached[0].upstream].CAFile = n.value("proxy_ssl_trusted_certificate")
	each(n.loose, func(x config.IDirective) bool {
		for _, arg := range Arguments(x) {
			if size, ok := strings.CutPrefix(arg, "max_size="); ok && x.GetName() == "proxy_cache_path" {
				n.d.Disk = nginxSize(size)
			}
		}
		return true
	})
	for _, s := range n.cached {
		each(s.all, func(x config.IDirective) bool {
			args := Arguments(x)
			if x.GetName() != "proxy_set_header" || len(args) != 2 || !strings.EqualFold(args[0], "Authorization") {
				return true
			}
			if basic, ok := strings.CutPrefix(n.expand(args[1]), "Basic "); ok {
				if login, err := base64.StdEncoding.DecodeString(basic); err == nil && n.d.Upstreams[s.upstream].Credentials == nil {
					user, _, _ := strings.Cut(string(login), ":")
					n.d.login(s.upstream, user, fmt.Sprintf("line %d, in base64", x.GetLine()))
				}
			}
			return true
		})
	}
}

// nginxSize returns a size such as 10g as tidepool writes it.
func nginxSize(size string) string {
	switch unit := strings.ToUpper(size[max(0, len(size)-1):]); unit {
	case "K", "M", "G", "T":
		return size[:len(size)-1] + unit + "iB"
	}
	return size + "B"
}

// nginxReasons says what to do about directives that are about more than how nginx works.
var nginxReasons = map[string]string{
	"include":           "not read; to include all files, use: nginx -T | tidepool config import -",
	"auth_request":      "clients authenticate through access.htpasswd, tokens or issuers",
	"limit_rate":        "uplink and upstreams.NAME.limit limit the bandwidth of registries, not of clients",
	"limit_conn":        "connections_per_client",
	"limit_req":         "no equivalent; connections_per_client limits connections",
	"proxy_cache_valid": "content never changes and stays until the disk budget is used up; tags sets how often tags are revalidated",
	"proxy_ssl_verify":  "tidepool always verifies certificates: specify a private CA with the upstream's ca_file",
	"rewrite":           "use aliases to serve images under another name",
	"mirror":            "no equivalent",
}

// rest notes what was not taken.
func (n *nginxConf) rest(all []config.IDirective) {
	noted := map[string]bool{}
	each(all, func(x config.IDirective) bool {
		if why := nginxReasons[x.GetName()]; why != "" && !noted[x.GetName()] {
			noted[x.GetName()] = true
			n.d.note("line %d: %s %s: %s", x.GetLine(), x.GetName(), strings.Join(Arguments(x), " "), why)
		}
		return true
	})
	n.d.unneeded = []string{"how nginx buffers, locks, follows redirects and logs"}
}

// ParseNginx reads the directives of a file.
func ParseNginx(text string) (all []config.IDirective, err error) {
	defer func() {
		if v := recover(); v != nil { // as with a quote that is not closed
			err = fmt.Errorf("%v", v)
		}
	}()
	conf, err := parser.NewStringParser(text, parser.WithSkipValidDirectivesErr()).Parse()
	if err != nil {
		return nil, err
	}
	return conf.Directives, nil
}
