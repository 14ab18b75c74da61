package proxy

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// Enough for a name of 255 characters (the limit of most clients), a sha512 digest and the longest host name.
	maxPath = 1 << 10
	// Enough for four parameters; the longest are a tag and a media type.
	maxQuery = 2 << 10
)

// parsedRequest is what the URL of a request asks for.
type parsedRequest struct {
	root       bool          // GET /v2/, which checks that this is a registry
	isDelta    bool          // it asks for a delta of the blob
	ref        content.Ref   // canonical; zero for root
	digest     string        // ref.Digest as text
	path       string        // as the client sent it, for the Link header of lists
	called     string        // registry and repository as the client named them, before aliases; "": as in ref
	isVirtual  bool          // that registry is a virtual one
	candidates []content.Ref // where to look for the object, in order; nil: at ref only
	behind     []content.Ref // of a push: the candidates after the one that takes it
	sources    []content.Ref // of a push: the repositories from which the client may take parts
	refusal    error         // the answer if no candidate has the object, because the client may not know of further ones

	place                  // how the client named the repository
	n, last       param    // page size and last tag of the previous page
	part          param    // of a relayed list of tags: see tagpages.go
	artifactTypes []string // filter for referrers; empty: all types
}

// read parses a request. This is the only place where text from a request becomes a content.Ref.
func (n *Names) read(r *http.Request) (parsedRequest, error) {
	ask, rest, err := n.begin(r)
	if err != nil {
		return parsedRequest{}, err
	}
	// RKE2's client appends the slash of the version check to its mirror's path, /v2/REGISTRY.
	if registry, after, ok := strings.Cut(rest, "/"); ok && after == "" && ask.outer == "" && registry != "" {
		ask.outer = registry
		rest = ""
	}
	switch rest {
	case "":
		ask.root = true
		_, err = n.byOuter(ask.place)
	case "_catalog":
		err = errCatalog
	default:
		rest, ask.isDelta = cutDelta(r, rest)
		err = ask.content(n, rest)
	}
	if err != nil {
		return parsedRequest{}, err
	}
	return ask, nil
}

// begin parses what all requests have. rest is the path after /v2/.
func (n *Names) begin(r *http.Request) (ask parsedRequest, rest string, err error) {
	path, err := plainPath(r.URL)
	if err != nil {
		return ask, "", err
	}
	outer, rest, ok := apiRoot(path)
	if !ok {
		return ask, "", errRoute
	}
	ask.path, ask.byHost, ask.outer = path, n.byRequestHost(r), outer
	ask.isResolved = fromMember(r)
	return ask, rest, ask.readParams(r.URL.RawQuery)
}

// readUpload parses the address of a repository's uploads. base is the part up to the repository.
func (n *Names) readUpload(r *http.Request, base string) (parsedRequest, error) {
	ask, _, err := n.begin(r)
	if err != nil {
		return parsedRequest{}, err
	}
	_, name, ok := apiRoot(base)
	if !ok || name == "" {
		return parsedRequest{}, errRoute
	}
	ask.ref.Kind = content.KindBlob
	return ask, ask.repository(n, name)
}

// namesRegistry reports whether a request names its registry. If not, it is for the default one.
func (n *Names) namesRegistry(at place) bool {
	first, _, more := strings.Cut(at.name, "/")
	return at.ns.given || at.byHost != "" || at.outer != "" || more && (content.IsHost(first) || n.Upstreams[first].Prefix)
}

// plainPath returns u's path without escapes. Names, tags and digests need none, so an escape would only allow a second
// spelling of the same path. Only an escaped colon is accepted, because some libraries send it in digests.
func plainPath(u *url.URL) (string, error) {
	path := u.EscapedPath()
	if len(path) > maxPath || len(u.RawQuery) > maxQuery {
		return "", refuse(nameTooLong, "the address is too long: a path has at most %d bytes and a query %d",
			maxPath, maxQuery)
	}
	if strings.Contains(path, "%") {
		path = strings.NewReplacer("%3A", ":", "%3a", ":").Replace(path)
	}
	if strings.Contains(path, "%") {
		return "", refuse(nameInvalid, "%q has escaped characters: names, tags and digests do not need any", path)
	}
	return path, nil
}

// apiRoot finds /v2 at the start of the path or after its first component, outer.
func apiRoot(path string) (outer, rest string, ok bool) {
	if rest, ok = behindV2(path); ok || path == "" {
		return "", rest, ok
	}
	i := strings.IndexByte(path[1:], '/')
	if path[0] != '/' || i < 1 {
		return "", "", false
	}
	rest, ok = behindV2(path[1+i:])
	return path[1 : 1+i], rest, ok
}

func behindV2(path string) (rest string, ok bool) {
	if path == "/v2" {
		return "", true
	}
	return strings.CutPrefix(path, "/v2/")
}

// split reads from the end, because a name may have components called "blobs", "manifests" or "tags".
func split(rest string) (name, verb, last string, ok bool) {
	rest, last, _ = strings.CutLast(rest, "/")
	name, verb, ok = strings.CutLast(rest, "/")
	return name, verb, last, ok
}

// content parses the path after /v2/.
func (a *parsedRequest) content(n *Names, rest string) (err error) {
	name, verb, last, ok := split(rest)
	if !ok {
		return errRoute
	}
	if err := a.subject(verb, last); err != nil {
		return err
	}
	return a.repository(n, name)
}

// repository finds the registry and the repository of the name in the path.
func (a *parsedRequest) repository(n *Names, name string) (err error) {
	a.name = name
	a.ref.Registry, a.ref.Repo, err = n.resolve(a.place)
	if err != nil {
		return err
	}
	if lower := strings.ToLower(a.ref.Repo); lower != a.ref.Repo && content.IsHuggingFace(a.ref.Registry) { // it ignores the case of names
		a.ref.Repo = lower
	}
	return checkRepo(a.ref.Repo, name)
}

// checkRepo returns an error if repo is not valid. The client called it name.
func checkRepo(repo, name string) error {
	switch {
	case len(repo) > content.MaxRepo:
		return refuse(nameTooLong, "the repository's name has %d characters, and may have %d", len(repo), content.MaxRepo)
	case !content.ValidRepo(repo):
		return refuse(nameInvalid, "%q is not a repository's name: it is made of lower-case letters and digits, "+
			"joined by dots, underscores, dashes and slashes", name)
	}
	return nil
}

// subject parses the last two components of the path, which say what the client wants from the repository.
func (a *parsedRequest) subject(verb, last string) error {
	switch {
	case verb == "manifests" && !strings.Contains(last, ":"):
		a.ref.Kind, a.ref.Tag = content.KindManifest, last
		if !content.ValidTag(last) {
			return refuse(tagInvalid, "%q is not a tag: a tag has at most 128 letters, digits, underscores, dots and "+
				"dashes, and does not begin with a dot or a dash", last)
		}
		return nil
	case verb == "manifests":
		a.ref.Kind = content.KindManifest
	case verb == "blobs":
		a.ref.Kind = content.KindBlob
	case verb == "referrers":
		a.ref.Kind = content.KindReferrers
	case verb == "tags" && last == "list":
		a.ref.Kind = content.KindTags
		return nil
	default:
		return errRoute
	}
	d, err := content.ParseDigest(last)
	if err != nil {
		return refuse(digestInvalid, "%q is %v", last, err)
	}
	a.ref.Digest, a.digest = d, last
	return nil
}

type param struct {
	text  string
	given bool
}

// readParams parses the supported parameters of the query. Others are ignored. It is written by hand for speed, because
// nearly every request of containerd has a query.
// A repeated parameter is refused, because a proxy between the client and tidepool may have used the other value.
func (a *parsedRequest) readParams(query string) error {
	for query != "" {
		var pair string
		pair, query, _ = strings.Cut(query, "&")
		key, text, _ := strings.Cut(pair, "=")
		if key == "artifactType" {
			one, err := url.PathUnescape(text)
			if err != nil {
				return unreadableParam(key, err)
			}
			a.artifactTypes = append(a.artifactTypes, one)
			continue
		}
		to := a.parameter(key)
		switch {
		case to == nil:
			continue
		case to.given:
			return refuse(paramInvalid, "the parameter %s is given twice", key)
		}
		// Not QueryUnescape: a plus sign in a media type must stay one, even if the client did not escape it.
		text, err := url.PathUnescape(text)
		if err != nil {
			return unreadableParam(key, err)
		}
		*to = param{text, true}
	}
	return nil
}

func unreadableParam(key string, err error) error {
	return refuse(paramInvalid, "the parameter %s cannot be read: %v", key, err)
}

func (a *parsedRequest) parameter(key string) *param {
	switch key {
	case "ns":
		return &a.ns
	case "n":
		return &a.n
	case "last":
		return &a.last
	case "part":
		return &a.part
	}
	return nil
}
