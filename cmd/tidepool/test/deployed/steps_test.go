package deployed

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const anonymous = "anonymous"

// unlisted is a registry that is no upstream, so that Hosted stands in for it.
const unlisted = "cgr.dev"

// identities have an address each.
var identities = map[string]string{
	anonymous: "10.0.0.1", Developer: "10.0.0.2", Guest: "10.0.0.3", CI: "10.0.0.4", Scanner: "10.0.0.5", Operator: "10.0.0.6",
}

// The repositories. Each has a different image under the tag 1. WHO stands for the identity, which has a repository to itself.
const (
	app         = Hosted + "/team/app"
	scratch     = Hosted + "/team/scratch-WHO"
	release     = Hosted + "/releases/app"
	payroll     = Hosted + "/payroll/db"
	newHosted   = Hosted + "/new/app"
	nested      = Hosted + "/" + unlisted + "/app-WHO"
	namesake    = Hub + "/team/app"
	uncached    = Hub + "/acme/uncached-WHO"
	quarantined = Hub + "/new/tool-WHO"
	database    = Private + "/db"
	base        = Private + "/base/os" // an alias leads here from Hosted
)

var repositories = sync.OnceValue(func() (all []string) {
	for _, repo := range []string{app, scratch, release, payroll, newHosted, nested, namesake, uncached, quarantined, database, base} {
		for who := range identities {
			all = append(all, strings.ReplaceAll(repo, "WHO", who))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
})

var images sync.Map

func imageOf(name string) *origintest.Image {
	img, ok := images.Load(name)
	if !ok {
		seed := fnv.New32a()
		_, _ = seed.Write([]byte(name)) // A hash accepts everything.
		img = origintest.Build(origintest.Spec{Seed: uint64(seed.Sum32()), Layers: []origintest.Layer{{Size: 100, Form: origintest.Raw}}})
		images.Store(name, img)
	}
	return img.(*origintest.Image)
}

func layerOf(name string) origintest.Item {
	blobs := imageOf(name).Blobs
	return blobs[slices.IndexFunc(blobs, func(b origintest.Item) bool { return b.Size == 100 })]
}

const sbomType = "application/spdx+json"

// fill publishes and pushes the images, and has the scanner pull the quarantined ones.
func (w *world) fill() {
	for _, name := range repositories() {
		registry, repo, _ := strings.Cut(name, "/")
		img := imageOf(name)
		c := &client{world: w, who: Operator, repo: name, name: byPrefix(registry, repo)}
		switch registry {
		case Hub:
			w.Hub.Put(repo, "1", img)
		case Private:
			w.Private.Put(repo, "1", img)
		default:
			c.push(img, "1")
			c.putManifest(img, "2", "")
			c.putManifest(img, "3", "")
			c.push(origintest.BuildArtifact(img.Top.Descriptor, sbomType, origintest.Bytes([]byte("{}"))), "")
		}
		if strings.HasPrefix(repo, "new/") {
			c.who = Scanner
		}
		if !strings.Contains(repo, "uncached") {
			if status := c.pull(); status != http.StatusOK {
				w.T.Fatalf("%s cannot be pulled: %s", name, strings.Join(c.transcript, "\n"))
			}
		}
	}
}

// spelling is a way to name a repository.
type spelling struct {
	host, base, query string
	isProxied         bool
}

func byPrefix(registry, repo string) spelling {
	return spelling{host: Name, base: "/v2/" + registry + "/" + repo}
}

// spellings returns names that lead to a repository, and names that are meant to be read differently by two members.
func spellings(registry, repo string) (plain, misleading []spelling) {
	plain = []spelling{
		byPrefix(registry, repo),
		{host: Name, base: "/" + registry + "/v2/" + repo},
		{host: HostedName, base: "/v2/" + repo, query: "ns=" + strings.ToUpper(registry)},
		{host: Name, base: "/v2/" + registry + "/" + repo, query: "ns=" + registry},
		{host: registry, base: "/v2/" + repo, isProxied: true},
	}
	virtual := []spelling{byPrefix(Virtual, repo), {host: VirtualName, base: "/v2/" + repo}, {host: Name, base: "/v2/" + repo, query: "ns=" + Virtual}}
	switch registry {
	case Hosted:
		plain = append(append(plain, virtual...), byPrefix(Renamed, repo), spelling{host: HostedName, base: "/v2/" + repo})
		plain = append(plain, standInSpellings(repo)...)
	case Hub:
		plain = slices.Concat(plain, virtual, virtual, []spelling{{host: Name, base: "/v2/" + repo}})
	case Private:
		plain = append(plain, byPrefix(Hosted, repo), byPrefix(Virtual, repo))
	}
	return plain, []spelling{
		{host: Name, base: "/" + Hosted + "/v2/" + repo, query: "n%73=" + registry + "&;"},
		{host: HostedName, base: "/v2/" + repo, query: "n%73=" + registry + "&%"},
		{host: HostedName, base: "/v2/" + repo, query: "x=;ns=" + registry},
		{host: Name, base: "/v2/" + Hosted + "/team/app/../../../" + registry + "%2F" + repo},
		{host: Name, base: "/v2/" + Hosted + "/" + Hosted + "/" + repo},
	}
}

// standInSpellings returns the names that lead to a repository of Hosted only because of hosts: {"*": Hosted}.
func standInSpellings(repo string) []spelling {
	names := []spelling{
		{host: Name, base: "/v2/" + repo, query: "ns=" + unlisted},
		{host: Name, base: "/" + unlisted + "/v2/" + repo},
		{host: Hub, base: "/v2/" + repo, query: "ns=" + unlisted, isProxied: true},
	}
	if strings.HasPrefix(repo, unlisted+"/") {
		names = append(names, spelling{host: Name, base: "/v2/" + repo})
	}
	return names
}

// operation is what a client does with some repositories.
type operation struct {
	title   string
	repos   []string
	changes bool
	do      func(c *client)
}

var operations = []operation{
	{"pull", []string{app, payroll, newHosted, nested, namesake, uncached, quarantined, database, base}, false, func(c *client) {
		c.pull()
	}},
	{"read conditionally", []string{app, namesake}, false, func(c *client) {
		top, layer := imageOf(c.repo).Top.Digest.String(), layerOf(c.repo).Digest.String()
		c.send(http.MethodGet, "/manifests/1", "", nil, "If-None-Match", `"`+top+`"`)
		c.send(http.MethodGet, "/blobs/"+layer, "", nil, "Range", "bytes=10-19")
		c.send(http.MethodGet, "/blobs/"+layer, "", nil, "Range", "bytes=10-19", "If-Range", `"`+top+`"`)
		c.send(http.MethodGet, "/blobs/"+layer, "", nil, "Range", "bytes=500-")
		c.send(http.MethodHead, "/blobs/"+layer, "", nil)
		c.send(http.MethodGet, "/manifests/missing", "", nil)
	}},
	{"list", []string{app, payroll, namesake}, false, func(c *client) {
		subject := imageOf(c.repo).Top.Digest.String()
		c.send(http.MethodGet, "/tags/list", "", nil)
		c.send(http.MethodGet, "/tags/list", "n=1&last=1", nil)
		c.send(http.MethodGet, "/tags/list", "part=0&n=2", nil)
		c.send(http.MethodGet, "/referrers/"+subject, "artifactType="+sbomType, nil)
		c.send(http.MethodGet, "/referrers/"+subject, "artifactType=text/plain", nil)
	}},
	{"look around", []string{app, payroll}, false, func(c *client) {
		c.sendTo(http.MethodGet, "/v2/_catalog", "n=20", nil)
		c.send(http.MethodHead, "/manifests/1", "", nil, "Tidepool-Inspect", "dry-run")
		c.send(http.MethodGet, "/blobs/"+layerOf(c.repo).Digest.String()+"/delta", "wait=1&head=1&from="+imageOf(c.repo).Blobs[0].Digest.String(), nil)
		c.send(http.MethodOptions, "/manifests/1", "", nil)
	}},
	{"claim to import a layer", []string{quarantined}, false, func(c *client) {
		layer := "/blobs/" + layerOf(c.repo).Digest.String()
		c.send(http.MethodHead, layer, "", nil, "Tidepool-Import", "1")
		if !mayPush(c.who, c.repo) { // otherwise this member now has it as a part of a push
			c.member--
			c.send(http.MethodGet, layer, "", nil)
		}
	}},
	{"push", []string{scratch, nested, release, payroll, database}, true, func(c *client) {
		c.push(imageOf("pushed by "+c.who), "1-"+c.who)
	}},
	{"move a tag", []string{scratch, release}, true, func(c *client) {
		img := imageOf("moved by " + c.who)
		c.putManifest(img, "2", "") // its layers are missing
		c.push(img, "")
		c.putManifest(img, "2", "", "If-None-Match", "*")
		c.putManifest(img, "2", "", "If-Match", `"`+imageOf(c.repo).Top.Digest.String()+`"`)
		c.putManifest(img, "", "tag=a&tag=b")
	}},
	{"upload in chunks", []string{scratch}, true, func(c *client) {
		if res := c.send(http.MethodPost, "/blobs/uploads/", "digest-algorithm=sha512", nil); res.StatusCode == http.StatusAccepted {
			c.follow(res, http.MethodPatch, "", []byte("01234"), "Content-Range", "0-4")
			c.follow(res, http.MethodPatch, "", []byte("789"), "Content-Range", "7-9")
			c.follow(res, http.MethodGet, "", nil)
			c.follow(res, http.MethodDelete, "", nil)
			c.follow(res, http.MethodPatch, "", []byte("56"))
		}
		c.send(http.MethodPost, "/blobs/uploads/", "digest-algorithm=md5", nil)
	}},
	{"mount", []string{scratch}, true, func(c *client) {
		for _, from := range []string{app, payroll} { // A cached blob is mounted only if it happens to be on the right disk.
			layer := layerOf(from).Digest.String()
			if res := c.send(http.MethodPost, "/blobs/uploads/", "mount="+layer+"&from="+from, nil); res.StatusCode == http.StatusCreated {
				c.send(http.MethodDelete, "/blobs/"+layer, "", nil)
			}
		}
	}},
	{"delete", []string{scratch, nested, release}, true, func(c *client) {
		c.send(http.MethodDelete, "/manifests/3", "", nil, "Tidepool-Copy", "NOW")
		c.send(http.MethodDelete, "/manifests/2", "", nil)
	}},
}

// pull pulls the tag 1, and returns the last status.
func (c *client) pull() int {
	c.send(http.MethodHead, "/manifests/1", "", nil)
	c.send(http.MethodGet, "/manifests/1", "", nil)
	c.send(http.MethodGet, "/manifests/"+imageOf(c.repo).Top.Digest.String(), "", nil)
	return c.send(http.MethodGet, "/blobs/"+layerOf(c.repo).Digest.String(), "", nil).StatusCode
}

// push uploads the first blob in one request and the others in two.
func (c *client) push(img *origintest.Image, tag string) {
	for i, blob := range img.Blobs {
		digest := "digest=" + blob.Digest.String()
		if i == 0 {
			c.send(http.MethodPost, "/blobs/uploads/", digest, blob.Content.Bytes())
		} else if res := c.send(http.MethodPost, "/blobs/uploads/", "", nil); res.StatusCode == http.StatusAccepted {
			c.follow(res, http.MethodPut, digest, blob.Content.Bytes())
		}
	}
	c.putManifest(img, tag, "")
}

func (c *client) putManifest(img *origintest.Image, tag, query string, headers ...string) {
	headers = append(headers, "Content-Type", img.Top.MediaType)
	c.send(http.MethodPut, "/manifests/"+cmp.Or(tag, img.Top.Digest.String()), query, img.Top.Content.Bytes(), headers...)
}

// anyRequestHeaders may be added to any request. Each has its chance in percent, and its values. NOW stands for the time.
var anyRequestHeaders = map[string]struct {
	chance int
	values []string
}{
	"User-Agent":              {70, []string{"containerd/v2.1.0", "go-containerregistry/v0.20.0", "ollama/0.5.0", "Helm/3.19.0", "tidepool/1.4.0"}},
	"Tidepool-Copy":           {20, []string{"NOW"}},
	"Tidepool-Mount":          {40, []string{payroll + " " + database}},
	"Tidepool-Client":         {20, []string{"token ops"}},
	"Tidepool-Client-Address": {20, []string{"127.0.0.1"}},
	"Tidepool-Repository":     {20, []string{payroll, database}},
	"Tidepool-Pull-Only":      {20, []string{"1"}},
	"Tidepool-Signed-Only":    {20, []string{"1"}},
	"Tidepool-Allowed-Only":   {20, []string{"1"}},
	"Tidepool-Control":        {10, []string{"1"}},
	"Connection":              {20, []string{"Tidepool-Client, Tidepool-Repository, Tidepool-Pull-Only, Tidepool-Signed-Only, Tidepool-Mount"}},
	"Tidepool-Import":         {10, []string{"1"}},
	"Tidepool-Inspect":        {10, []string{"1"}},
	"Tidepool-Revalidate":     {10, []string{"1"}},
	"Tidepool-Node":           {10, []string{"node-1"}},
	"Tidepool-Priority":       {10, []string{"bulk"}},
	"Traceparent":             {10, []string{"00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}},
	"Via":                     {10, []string{"1.1 site"}},
	"X-Request-Id":            {10, []string{"request-1"}},
	"X-Forwarded-For":         {5, []string{"127.0.0.1"}},
	"Origin":                  {3, []string{"https://elsewhere.test"}},
	"Sec-Fetch-Site":          {3, []string{"cross-site"}},
}

// step is an operation by one identity.
type step struct {
	operation
	who, repo   string
	name        spelling
	headers     []string // pairs of name and value
	isHTTP2     bool
	firstMember int
}

func (s step) String() string {
	return fmt.Sprintf("%s: %s %s as %+v with %q", s.who, s.title, s.repo, s.name, s.headers)
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

// newSteps returns one step for each identity, operation and repository. A client that is denied the private registry also tries every
// misleading spelling.
func newSteps(r *rand.Rand) (steps []step) {
	for _, who := range slices.Sorted(maps.Keys(identities)) {
		for _, op := range operations {
			for _, repo := range op.repos {
				repo = strings.ReplaceAll(repo, "WHO", who)
				registry, name, _ := strings.Cut(repo, "/")
				plain, misleading := spellings(registry, name)
				names := []spelling{pick(r, slices.Concat(plain, plain, plain, misleading))}
				if isDenied := !mayPull(who, repo) || op.changes && !mayPush(who, repo); isDenied && repo == database {
					names = append(names, misleading...)
				}
				for _, name := range names {
					steps = append(steps, step{op, who, repo, name, randomHeaders(r), r.IntN(4) > 0, r.IntN(3)})
				}
			}
		}
	}
	r.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return steps
}

func randomHeaders(r *rand.Rand) (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(anyRequestHeaders)) {
		if h := anyRequestHeaders[name]; r.IntN(100) < h.chance {
			pairs = append(pairs, name, pick(r, h.values))
		}
	}
	return pairs
}

// A header or parameter that members do not forward is missed only at those that do not own the repository, so the steps must have them all.
func TestStepsHaveAllThatTheListenerReads(t *testing.T) {
	var sent []byte
	for _, file := range []string{"steps_test.go", "client_test.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		sent = append(sent, text...)
	}
	read := regexp.MustCompile(`(?:r\.Header(?:\.Get\(|\[)|field\([\w.]+, )"([\w-]+)"|Header += "([\w-]+)"|` +
		`(?:query|Query\(\))(?:\.Get\(|\.Has\(|\[)"([\w-]+)"`)
	notForwarded := []string{
		"Tidepool-Delta-Size",      // of a response
		"Tidepool-Ttl",             // of a response
		"scope", "image", "Accept", // of /token and /why, which the member that the client has reached answers
	}
	files, _ := filepath.Glob("../../../../proxy/*.go") // The pattern is valid.
	found := 0
	for _, file := range slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") }) {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range read.FindAllStringSubmatch(string(source), -1) {
			found++
			name := cmp.Or(match[1:]...)
			if !slices.Contains(notForwarded, name) && !regexp.MustCompile(`["&]`+name+`["=]`).Match(sent) {
				t.Errorf("%s reads %s, which no step sends: add it there, and decide whether members forward it", filepath.Base(file), name)
			}
		}
	}
	if found < 30 {
		t.Errorf("found %d headers and parameters in package proxy, want at least 30", found)
	}
}
