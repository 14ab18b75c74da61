package convert

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// distribution reads the configuration of distribution (docker's registry) as a proxy, or with its own images in a bucket or a
// directory. env is nil if the input has no environment.
func (d *document) distribution(text []byte, env environment) error {
	s := values{}
	if err := s.parse("", text); err != nil {
		return err
	}
	if err := env.override(s); err != nil {
		return err
	}
	remote, inBucket := s.take("proxy.remoteurl"), d.storage(s)
	inDirectory := remote == "" && !inBucket
	switch {
	case inDirectory && !s.hasDirectory():
		return errors.New("this is neither distribution's configuration (it has no proxy.remoteurl, storage.filesystem.rootdirectory or " +
			"storage.s3), nor nginx's (no proxy_pass), nor a registries.conf")
	case inDirectory && env == nil: // the stock file has no auth, so the result would be public
		return errIncomplete("distribution's environment variables are missing, and they may restrict access")
	}
	d.Listen = ":5000"
	for from, to := range map[string]*string{
		"http.addr": &d.Listen, "http.debug.addr": &d.Metrics, "http.host": &d.Access.URL,
		"http.tls.certificate": &d.Access.TLSCert, "http.tls.key": &d.Access.TLSKey, "http.tls.clientcas.0": &d.Access.ClientCA,
	} {
		*to = cmp.Or(s.take(from), *to)
	}
	if remote != "" {
		if u, err := url.Parse(remote); err == nil && u.Host != "" { // As in distribution, a last segment without a slash is dropped.
			remote = u.ResolveReference(&url.URL{Path: "v2/"}).String()
		}
		name, err := d.upstream(remote)
		if err != nil {
			return errors.New("proxy.remoteurl is not the URL of a registry") // err quotes it, and it may have a password
		}
		d.DefaultUpstream, d.WellKnown = name, new(false)
		if user := s.take("proxy.username"); user != "" {
			d.login(name, user, "proxy.password")
		}
		for _, key := range s.below("proxy.trustedrealms") {
			d.Upstreams[name].Realm = append(d.Upstreams[name].Realm, s.take(key))
		}
		if inBucket {
			d.Bucket.Cached = true
		}
	}
	actions := []string{"pull"}
	if remote == "" {
		if inBucket {
			d.hosted(d.Access.URL)
		} else {
			d.takeOverDirectory(s)
		}
		actions = d.hostedActions(s)
		d.acceptGaps(s)
	}
	d.restrict(d.distributionRestrictions(s), actions...)
	if u := d.Upstreams[d.DefaultUpstream]; u != nil && u.Type == "virtual" && d.Access.Htpasswd != "" && d.Access.URL == "" {
		d.note("behind a reverse proxy, set access.url to the address that clients use, or their logins may fail")
	}
	if inDirectory {
		d.noteImportRule()
	}
	if env != nil {
		d.listenBeside()
		d.noteVariables(env)
	}
	if v := s.take("log.level"); slices.Contains([]string{"debug", "info", "warn", "error"}, v) {
		d.Log.Level = v
	}
	if s.take("log.formatter") == "json" {
		d.Log.Format = "json"
	}
	d.rest(s)
	return nil
}

// trialAddress is where tidepool listens until it takes over distribution's address.
const trialAddress = "127.0.0.1:5050"

// listenBeside leaves distribution its addresses. They may be those of a container that is published only to a reverse proxy, which the
// same ports on the host would bypass.
func (d *document) listenBeside() {
	d.occupied = []string{d.Listen, d.Metrics}
	d.note("when you switch, set listen to distribution's address: %s, or for a container, exactly where that port is published", d.Listen)
	if d.Metrics != "" {
		d.note("http.debug.addr: after the switch, set metrics to the address that Prometheus scrapes")
	}
	d.Listen = trialAddress
	d.Metrics = ""
}

// distributionRestrictions takes the settings that decide which clients are served.
func (d *document) distributionRestrictions(s values) (r restrictions) {
	r.htpasswd = s.take("auth.htpasswd.path")
	isOptional := slices.Contains([]string{"request-client-cert", "verify-client-cert-if-given"}, s.take("http.tls.clientauth"))
	r.certificate = d.Access.ClientCA != "" && !isOptional
	hasAuth := len(s.below("auth")) > len(s.below("auth.none")) || cmp.Or(s["auth"], "none") != "none"
	if hasAuth && r.htpasswd == "" {
		r.cannotConvert("auth")
	}
	for _, key := range []string{"middleware.registry", "middleware.repository", aliasKey} {
		if len(s.below(key)) > 0 {
			r.cannotConvert("%s", key)
		}
	}
	if s["http.net"] == "unix" {
		r.cannotConvert("http.net")
		d.Listen = "127.0.0.1:5000"
	}
	return r
}

// hostedActions returns what the clients of a registry without an upstream may do.
func (d *document) hostedActions(s values) []string {
	switch {
	case s.isOn("storage.maintenance.readonly.enabled"):
		d.note("pushes are denied, as with storage.maintenance.readonly: allow them in access.rules to copy the images")
		return []string{"pull"}
	case len(s.below("policy")) > 0:
		d.note("pushes are denied, because policy cannot be converted: allow them in access.rules")
		return []string{"pull"}
	case s.isOn("storage.delete.enabled"):
		return []string{"pull", "push", "delete"}
	}
	return []string{"pull", "push"}
}

// acceptGaps allows the indexes without all of their platforms that distribution 3 accepts with these settings.
func (d *document) acceptGaps(s values) {
	isDisabled := s.isOn("validation.disabled") && !s.isOn("validation.enabled")
	if platforms := s["validation.manifests.indexes.platforms"]; isDisabled || platforms == "none" || platforms == "list" {
		d.Push.Gaps = true
		d.note("validation: push.gaps accepts partial indexes, and also images that lack layers; remove it if nobody pushes such indexes")
		maps.DeleteFunc(s, func(key, _ string) bool { return strings.HasPrefix(key, "validation.") })
	}
}

// reasons says what to do about settings of distribution, by how they begin. "" is nothing: tidepool needs no such setting.
var reasons = []struct{ key, why string }{
	{"version", ""}, {"http.secret", ""}, {"http.headers.X-Content-Type-Options", ""}, {"http.http2", ""}, {"http.debug", ""},
	{"http.relativeurls", ""}, {"http.draintimeout", ""}, {"storage.cache", ""},
	{"storage.delete", ""}, {"storage.maintenance", ""}, {"storage.redirect", ""}, {"storage.tag", ""}, {"health", ""}, {"redis", ""},
	{"auth.htpasswd.realm", ""}, {"proxy.password", ""}, {"log", ""}, {"compatibility", ""}, {"validation", ""}, {"catalog", ""},
	{"storage.filesystem", "tidepool has its own directory (data), which fills up again; distribution's can be deleted afterwards"},
	{"storage", "tidepool stores content on its own disk: see data and disk"},
	{"proxy.ttl", "content stays until the disk budget (disk) is used up; tags sets how often tags are revalidated"},
	{"proxy.exec", "use the credential helper through the upstream's docker_config"},
	{"auth.token", "configure access.issuers to accept tokens from an issuer"},
	{"http.tls.letsencrypt", "let certbot or a reverse proxy obtain the certificate; tidepool reloads it when it changes"},
	{"http.tls.clientcas", "access.client_ca is one file: put all CA certificates into it"},
	{aliasKey, "write its value out, and import the file again"},
	{"http.headers", "tidepool cannot add response headers, such as those for CORS: set them in a reverse proxy"},
	{"notifications", "webhooks sends pushes and moved tags as CloudEvents, not in distribution's format; access.audit writes a log of pulls"},
}

// rest notes what was not taken.
func (d *document) rest(s values) {
	noted := map[string]bool{}
	for _, key := range s.keys() {
		about, why := key, "no equivalent"
		for _, r := range reasons {
			if key == r.key || strings.HasPrefix(key, r.key+".") {
				about, why = r.key, r.why
				break
			}
		}
		switch {
		case noted[about]:
		case why == "":
			d.unneeded = append(d.unneeded, about)
		default:
			d.note("%s: %s", about, why)
		}
		noted[about] = true
	}
}

// values are the values of a YAML document by their paths, as http.tls.key.
type values map[string]string

// parse reads a YAML document as the value of a path.
func (s values) parse(path string, text []byte) error {
	var root yaml.Node
	err := yaml.Unmarshal(text, &root)
	if err == nil && len(root.Content) > 0 {
		s.read(path, root.Content[0])
	}
	return err
}

func (s values) read(path string, n *yaml.Node) {
	switch n.Kind {
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			key := "." + n.Content[i].Value
			if key == ".<<" { // its mapping is merged into this one
				key = ""
			}
			s.read(strings.TrimPrefix(path+key, "."), n.Content[i+1])
		}
	case yaml.SequenceNode:
		for i, item := range n.Content {
			s.read(fmt.Sprintf("%s.%d", path, i), item)
		}
	case yaml.AliasNode: // a loop of them must not be followed
		s[aliasKey+"."+path] = n.Value
	default:
		s[path] = n.Value
		if n.Tag == "!!null" {
			s[path] = ""
		}
		if path == "storage.delete.enabled" && n.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0 {
			s[path] = "false" // distribution takes only a boolean, and Compose passes the quotes of NAME="true" on
		}
	}
}

// aliasKey is where values lists the paths that have an alias, which may stand for any restriction.
const aliasKey = "a YAML alias"

// below returns the sorted paths that are inside a path.
func (s values) below(path string) []string {
	return slices.DeleteFunc(s.keys(), func(key string) bool { return !strings.HasPrefix(key, path+".") })
}

// isOn reports whether a value is true in YAML 1.1, which distribution reads.
func (s values) isOn(path string) bool {
	return slices.Contains([]string{"true", "yes", "y", "on"}, strings.ToLower(s[path]))
}

// take returns a value and removes it.
func (s values) take(path string) string {
	v := s[path]
	delete(s, path)
	return v
}

func (s values) keys() []string { return slices.Sorted(maps.Keys(s)) }
