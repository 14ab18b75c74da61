package convert

import (
	"cmp"
	"net"
	"net/netip"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/tufanbarisyildirim/gonginx/config"
)

var (
	// nginxGuards matches the directives that may turn clients away and have no equivalent, including those of common modules.
	nginxGuards = regexp.MustCompile(`^(auth_|secure_link|modsecurity|js_(access|content)|(access|rewrite|content)_by_lua)|` +
		`^(internal|return|rewrite|try_files|limit_except|ssl_crl|ssl_ocsp|ssl_reject_handshake)$`)

	// wholeAPI matches the locations that take every request of a pull.
	wholeAPI = regexp.MustCompile(`^\^?/(v2/?)?(\.[*+]|\(\.[*+]\))?\$?$`)
)

// nginxScope has the access settings that a block has or inherits.
type nginxScope struct {
	addresses    []rule
	userFile     string
	isBasicOff   bool
	verifyClient string
	clientCA     string
}

// nginxAccess finds out what the servers that lead to registries require of their clients. tidepool gets one set of rules for all of them, so
// a difference between servers or locations cannot be converted.
type nginxAccess struct {
	restrictions
	conf        *nginxConf
	hasIncludes bool        // the text is from nginx -T, which appends the included files
	hasRealIP   bool        // addresses are taken from a header
	common      *nginxScope // of all locations so far
}

func (n *nginxConf) restrictions(all []config.IDirective, text string) restrictions {
	a := nginxAccess{conf: n, hasIncludes: strings.Contains(text, "# configuration file ")}
	outer := all
	if i := slices.IndexFunc(all, func(x config.IDirective) bool { return x.GetName() == "http" && x.GetBlock() != nil }); i >= 0 {
		outer = all[i].GetBlock().GetDirectives()
		a.checkIncluded(all)
	}
	inherited := a.enter(nginxScope{}, outer)
	for _, s := range n.cached {
		a.server(inherited, s)
	}
	scope := *cmp.Or(a.common, new(nginxScope))
	if a.hasRealIP && len(scope.addresses) > 0 {
		a.cannotConvert("allow or deny with set_real_ip_from")
	}
	if len(scope.addresses) > 0 && scope.addresses[len(scope.addresses)-1].Who != "anyone" {
		scope.addresses = append(scope.addresses, rule{Who: "anyone", May: []string{"pull"}})
	}
	a.networks = scope.addresses
	a.certificate = scope.verifyClient == "on"
	n.d.Access.ClientCA = scope.clientCA
	if !scope.isBasicOff {
		a.htpasswd = scope.userFile
	}
	return a.restrictions
}

// checkIncluded looks at what nginx -T has appended. It does not show which block a file's directives belong to.
func (a *nginxAccess) checkIncluded(all []config.IDirective) {
	for _, x := range all {
		if x.GetName() == "include" { // outside of http, it is for modules
			continue
		}
		if scope := a.enter(nginxScope{}, []config.IDirective{x}); x.GetName() == "location" || !reflect.DeepEqual(scope, nginxScope{}) {
			a.reject(x)
		}
	}
}

func (a *nginxAccess) reject(x config.IDirective) {
	a.cannotConvert("%q in line %d", x.GetName(), x.GetLine()) // its arguments may be secrets
}

// unlessGET matches the condition with which a read-only cache rejects other methods.
var unlessGET = regexp.MustCompile(`^\( ?\$request_method !~\*? "?\^\((GET\|HEAD|HEAD\|GET)(\|[A-Z]+)*\)\$"? ?\) ?$`)

// enter returns the scope of a block, and records the block's directives that cannot be converted.
func (a *nginxAccess) enter(scope nginxScope, block []config.IDirective) nginxScope {
	var addresses []rule
	for _, x := range block {
		args := append(Arguments(x), "")
		switch name := x.GetName(); {
		case name == "allow", name == "deny":
			addresses = append(addresses, a.addressRule(x, args[0]))
		case name == "auth_basic":
			scope.isBasicOff = args[0] == "off"
		case name == "auth_basic_user_file":
			scope.userFile = args[0]
		case name == "ssl_verify_client":
			scope.verifyClient = strings.ToLower(args[0])
		case name == "ssl_client_certificate":
			scope.clientCA = args[0]
		case name == "set_real_ip_from":
			a.hasRealIP = true
		case name == "if" && unlessGET.MatchString(strings.Join(args, " ")): // pulls are not affected
		case name == "if" && x.GetBlock() != nil:
			a.enter(scope, x.GetBlock().GetDirectives())
		case name == "limit_except" && slices.Contains(args, "GET"), name == "auth_delay", args[0] == "off": // pulls are not affected
		case name == "include" && (a.hasIncludes || slices.Contains([]string{"mime.types", "proxy_params"}, path.Base(args[0]))):
		case name == "include", nginxGuards.MatchString(name):
			a.reject(x)
		}
	}
	if addresses != nil {
		scope.addresses = addresses
	}
	return scope
}

func (a *nginxAccess) addressRule(x config.IDirective, address string) rule {
	r := rule{Who: "network:" + address}
	if network, err := netip.ParsePrefix(address); err == nil {
		r.Who = "network:" + network.Masked().String()
	} else if address == "all" {
		r.Who = "anyone"
	} else if _, err := netip.ParseAddr(address); err != nil {
		a.reject(x)
	}
	if x.GetName() == "allow" {
		r.May = []string{"pull"}
	} else {
		r.Deny = []string{"pull"}
	}
	return r
}

// nginxRoute is where a location of the API sends its requests, and with which credentials.
type nginxRoute struct{ target, authorization string }

func (a *nginxAccess) server(scope nginxScope, s nginxServer) {
	if !s.listensAt(a.conf.d.Listen) {
		a.cannotConvert("a server that listens at other addresses than the first")
	}
	routes := map[nginxRoute]bool{}
	switch hasWholeAPI := a.locations(a.enter(scope, s.all), s.all, routes); {
	case !hasWholeAPI:
		a.cannotConvert("a server that passes on only a part of /v2/")
	case len(routes) > 1:
		a.cannotConvert("a server whose locations have different registries or credentials")
	}
}

// locations checks the locations in a block, and adds their routes. It reports whether one of them passes on the whole API.
func (a *nginxAccess) locations(outer nginxScope, block []config.IDirective, routes map[nginxRoute]bool) (hasWholeAPI bool) {
	for _, x := range block {
		args := Arguments(x)
		if x.GetName() != "location" || len(args) == 0 || x.GetBlock() == nil {
			continue
		}
		pattern, inner := args[len(args)-1], x.GetBlock().GetDirectives()
		route := a.routeOf(pattern, inner)
		isExact := args[0] == "="
		isInAPI := strings.HasPrefix(pattern, "/v2") || strings.HasPrefix(args[0], "~") || pattern == "/" && route.target != ""
		isNoImage := isExact && strings.Count(strings.TrimSuffix(pattern, "/"), "/") < 3 // such as /v2/ or /v2/_catalog
		switch {
		case strings.HasPrefix(pattern, "@"), route.target == "" && (!isInAPI || isNoImage):
			continue
		case route.target == "":
			a.reject(x)
		case isInAPI && !isNoImage && !isShadowed(pattern, block):
			routes[route] = true
			hasWholeAPI = hasWholeAPI || wholeAPI.MatchString(pattern)
		}
		scope := a.enter(outer, inner) // also of a token server's location, which may be the only one that is restricted
		if !isInAPI && reflect.DeepEqual(scope, nginxScope{}) {
			continue
		}
		a.common = cmp.Or(a.common, &scope)
		if !reflect.DeepEqual(*a.common, scope) {
			a.cannotConvert("a restriction that applies to only some servers or locations")
		}
		a.locations(scope, inner, routes)
	}
	return hasWholeAPI
}

func (a *nginxAccess) routeOf(pattern string, location []config.IDirective) (route nginxRoute) {
	for _, x := range location {
		switch args := Arguments(x); {
		case x.GetName() == "proxy_pass" && len(args) == 1:
			_, route.target, _ = strings.Cut(strings.TrimSuffix(a.conf.apiURL(pattern, args[0]), "v2/"), "://")
			route.target = cmp.Or(strings.Trim(route.target, "/"), args[0])
			route.target = strings.Replace(route.target, "docker.io/v2/library", "docker.io", 1) // tidepool adds that namespace itself
		case x.GetName() == "proxy_set_header" && len(args) == 2 && strings.EqualFold(args[0], "Authorization"):
			route.authorization = args[1]
		}
	}
	return route
}

// listensAt reports whether every client that reaches an address can reach s too, whatever its port.
func (s nginxServer) listensAt(address string) bool {
	var hosts []string
	for _, x := range s.all {
		if args := Arguments(x); x.GetName() == "listen" && len(args) > 0 {
			hosts = append(hosts, listenHost(args[0]))
		}
	}
	return hosts == nil || slices.Contains(hosts, "") || slices.Contains(hosts, listenHost(address))
}

// listenHost returns the host in an argument of listen, or "" for all addresses.
func listenHost(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	if strings.Trim(address, "0123456789") == "" || slices.Contains([]string{"*", "0.0.0.0", "::"}, address) {
		return ""
	}
	return address
}
