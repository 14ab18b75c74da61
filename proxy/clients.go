package proxy

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// clientKind is everything that follows from a User-Agent. That is only a hint, so no kind grants access or a larger share of a limit.
type clientKind struct {
	products []string // the User-Agent begins with one of these, followed by a slash
	mentions []string // or, in lower case, contains one of these
	*library
	traits trait
}

type trait uint8

const (
	runs          trait = 1 << iota // a container runtime: its images are in use, and it may get an earlier one in an outage
	builds                          // its base images are in use even if it fetches no layer
	attests                         // it also pulls the attestations of its platform
	polls                           // its HEAD for a tag is not followed by a GET, so it may be told a digest that cannot be fetched
	bulk                            // a copying tool, scanner or update bot: it gets a smaller share of a limit
	chained                         // with a Via header it is a site, which has all kinds of clients and marks its bulk requests itself
	needsLocation                   // it requests a blob's ranges from the address in Location, and fails without one
)

// clientKinds classifies all clients. The first row with the product applies, or else the first that the User-Agent mentions.
var clientKinds = []clientKind{
	{products: []string{"containerd"}, library: containerdLibrary, traits: runs},
	{products: []string{"docker"}, library: mobyLibrary, traits: runs},
	{products: []string{"cri-o", "containers", "libpod"}, library: containersImageLibrary, traits: runs},
	{products: []string{"soci-snapshotter"}, library: otherLibrary, traits: runs},
	{products: []string{"buildkit"}, library: buildKitLibrary, traits: builds},
	{products: []string{"Buildah", "buildah"}, library: containersImageLibrary, traits: builds},
	{products: []string{"skopeo"}, library: containersImageLibrary, traits: bulk},
	{products: []string{"crane", "gcrane", "trivy"}, library: goContainerRegistryLibrary, traits: bulk | polls},
	{products: []string{"regclient", "RenovateBot", "Renovate", "diun"}, library: otherLibrary, traits: bulk | polls},
	{products: []string{"tidepool"}, library: otherLibrary, traits: bulk | chained},
	{products: []string{"ollama"}, library: otherLibrary, traits: polls | needsLocation},

	{mentions: []string{"docker/"}, library: mobyLibrary},
	{mentions: []string{"buildkit/"}, library: buildKitLibrary},
	{mentions: []string{"containerd/"}, library: containerdLibrary},
	{mentions: []string{"containers/", "libpod/", "buildah/", "skopeo/", "cri-o/"}, library: containersImageLibrary},
	{mentions: []string{"apptainer/", "singularity", "kaniko/"}, library: goContainerRegistryLibrary},
	{mentions: []string{"go-containerregistry", "crane/", "cosign/", "trivy/"}, library: goContainerRegistryLibrary, traits: polls},
	{mentions: []string{"oras", "notation/"}, library: orasLibrary},
	{mentions: []string{"helm/"}, library: helmLibrary},
}

var otherClient = clientKind{library: otherLibrary, traits: polls}

// attestingDocker is Docker 29.1 or later with the containerd image store (moby, daemon/containerd/image_pull.go, referrersForPull).
var attestingDocker = clientKind{library: mobyLibrary, traits: runs | attests}

// pullsAttestations reads the rest of Docker's User-Agent, which begins with its version.
func pullsAttestations(rest string) bool {
	text, minor, _ := strings.Cut(rest, ".")
	major, _ := strconv.Atoi(text) // 0 for a development build
	isRecent := major > 29 || major == 29 && !strings.HasPrefix(minor, "0.")
	return isRecent && strings.Contains(rest, " containerd-client/")
}

func clientKindOf(userAgent string) *clientKind {
	product, rest, _ := strings.Cut(userAgent, "/")
	if product == "docker" && pullsAttestations(rest) {
		return &attestingDocker
	}
	for i := range clientKinds {
		if slices.Contains(clientKinds[i].products, product) {
			return &clientKinds[i]
		}
	}
	userAgent = strings.ToLower(userAgent)
	for i := range clientKinds {
		if slices.ContainsFunc(clientKinds[i].mentions, func(part string) bool { return strings.Contains(userAgent, part) }) {
			return &clientKinds[i]
		}
	}
	return &otherClient
}

func (c *clientKind) has(t trait) bool { return c.traits&t != 0 }

// isDockerSignatureLookup reports whether Docker requests a referrers list by its tag, as it does if hosts.toml lacks the capability
// "referrers". Docker only stores those signatures, but any error other than 404 aborts its pull of a cached image.
func (a *response) isDockerSignatureLookup() bool {
	_, isAttached := content.AttachedTo(a.parsed.ref.Tag)
	return isAttached && !strings.Contains(a.parsed.ref.Tag, ".") && a.clientKind().has(attests)
}

const (
	nodeHeader  = "Tidepool-Node"
	maxNodeName = 253
)

// withClientKind tells the Store what the client does with an image. A dry run stands in for a new node.
func (a *response) withClientKind(ctx context.Context) context.Context {
	kind := a.clientKind()
	if !kind.has(runs|builds) && !a.isDryRun {
		return ctx
	}
	req := content.RequestOf(ctx, a.parsed.ref)
	req.Builder = kind.has(builds)
	req.Runtime = !req.Builder
	req.Attests = kind.has(attests)
	if node := a.r.Header[nodeHeader]; len(node) > 0 && len(node[0]) <= maxNodeName {
		req.Node = node[0]
	}
	return req.Context(ctx)
}

// clientKind returns the kind of the request's client.
func (a *response) clientKind() *clientKind {
	if a.kind == nil {
		a.kind = clientKindOf(field(a.r, "User-Agent"))
	}
	return a.kind
}

// library is the registry client that a program is built on, and how it is told of an upstream's rate limit. The status is the one after
// which it retries least and shows our message to the user.
type library struct {
	name     string // for metrics
	status   int
	code     string
	fallback fallbacks
}

// libraries returns each library once.
func libraries() []*library {
	all := []*library{otherLibrary}
	for _, kind := range clientKinds {
		if !slices.Contains(all, kind.library) {
			all = append(all, kind.library)
		}
	}
	return all
}

// fallbacks are the values of Fallback for requests with ns, for others with a registry in their path, and for the rest.
type fallbacks struct{ mirrored, named, other Fallback }

var (
	never      = fallbacks{FallbackNo, FallbackNo, FallbackNo} // the client does not support mirrors
	configured = fallbacks{FallbackMaybe, FallbackNo, FallbackNo}
)

const tooMany = "TOOMANYREQUESTS"

// The known libraries.
//
// 429 would be the correct status, but nearly all clients retry it, some at once and some after a minute. Afterwards,
// as many of them go on to the registry itself as with any other status. 403 is never retried, except to read its body.
// 404 would be wrong, and makes containerd look for a blob of that digest. Half of the clients retry 5xx. The code in
// the body stays TOOMANYREQUESTS if the client only shows the code and does not act on it.
var (
	// moby, daemon/internal/distribution/errors.go: retryOnError retries neither DENIED nor TOOMANYREQUESTS, whatever
	// the status. translatePullError turns DENIED into "repository does not exist", and TOOMANYREQUESTS into our
	// message. continueOnError goes from a mirror to Docker Hub on every error. A failed HEAD is repeated as GET for
	// the body (distribution, registry/client/repository.go, tags.Get). With the containerd image store, containerd's
	// resolver pulls under docker's User-Agent, so 429 cannot be used. With ns, it is the containerd image store, with
	// certs.d or registry-mirrors. As a mirror, dockerd uses Docker Hub's own names.
	mobyLibrary = &library{"docker", http.StatusForbidden, tooMany, fallbacks{FallbackMaybe, FallbackNo, FallbackYes}}
	// This is containerd's resolver, but util/resolver/resolver.go (NewRegistryConfig) appends the registry to its
	// mirrors.
	buildKitLibrary = &library{"buildkit", http.StatusForbidden, tooMany, fallbacks{FallbackYes, FallbackNo, FallbackNo}}
	// containerd, core/remotes/docker/resolver.go: retryRequest retries 429 and 408 at once, maxAttempts (5) in all,
	// and ignores Retry-After. It retries 500, 503 and 504 once, at the last host. If a HEAD got 403, Resolve repeats
	// it as GET (since 2026-07; older versions show only the status line of a HEAD, but the whole response of a GET).
	// Then it tries each further host. The last one is the server in hosts.toml, and our snippet names no other. After
	// 405, all versions repeat the request as GET, but they close the body unread and do not try again.
	containerdLibrary = &library{"containerd", http.StatusForbidden, tooMany, configured}
	// containers/image, docker/docker_client.go: makeRequestToResolvedURL retries only 429, 5 requests in all, after 2,
	// 4, 8 and 16 s, or after Retry-After up to 60 s each. newImageSource (docker_image_src.go) then tries each mirror
	// and the location, and shows the errors of all. containers/common, pkg/retry/retry.go: IsErrorRetryable treats
	// DENIED as final and TOOMANYREQUESTS as temporary, whatever the status, so the code is DENIED. Podman, Buildah,
	// skopeo and CRI-O use these libraries.
	containersImageLibrary = &library{"containers", http.StatusForbidden, "DENIED",
		fallbacks{FallbackMaybe, FallbackMaybe, FallbackMaybe}} // requests to a mirror and to the location look the same
	// go-containerregistry, pkg/v1/remote/options.go: defaultRetryStatusCodes retries 429, 408 and 5xx, 3 requests in
	// all, after 1 and 3 s. transport/error.go calls the code TOOMANYREQUESTS temporary, whatever the status. Programs
	// that use the library then retry, so the code is DENIED. Crane, cosign, kaniko and trivy use it.
	goContainerRegistryLibrary = &library{"go-containerregistry", http.StatusForbidden, "DENIED", never}
	// oras-go, registry/remote/retry/policy.go: DefaultPolicy retries 429, 408 and 5xx, 6 requests in all, after
	// Retry-After, but at most 3 s. Helm (pkg/registry/transport.go) uses it.
	orasLibrary = &library{"oras", http.StatusForbidden, tooMany, never}
	helmLibrary = &library{"helm", http.StatusForbidden, tooMany, never}
	// Unknown clients get the correct status.
	otherLibrary = &library{"other", http.StatusTooManyRequests, tooMany, configured}
)

// laterPush returns the status after which a client repeats a push that can succeed in a moment. Podman 4.3 and skopeo 1.9 do not read the
// error in a 5xx, and containerd does not try again after 502. BuildKit waits between its tries only after a 5xx (util/resolver/retryhandler).
func (l *library) laterPush() int {
	if l == buildKitLibrary {
		return http.StatusServiceUnavailable
	}
	return http.StatusTooManyRequests
}
