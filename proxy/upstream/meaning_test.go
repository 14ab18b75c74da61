package upstream_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// askedStatuses are the columns of the results below.
var askedStatuses = []int{204, 400, 401, 403, 404, 410, 412, 429, 500, 508}

// kindLetter names the result of a request: 0 for an empty list, and else the first letter of missing, denied, changed, limited, round in a
// loop, or unavailable.
func kindLetter(err error) byte {
	for _, kind := range []struct {
		error
		letter byte
	}{
		{nil, '0'}, {content.ErrNotFound, 'm'}, {content.ErrDenied, 'd'}, {content.ErrChanged, 'c'}, {content.ErrLimited, 'l'},
		{content.ErrLooped, 'r'}, {content.ErrUnavailable, 'u'},
	} {
		if errors.Is(err, kind.error) {
			return kind.letter
		}
	}
	return '?'
}

// oddQuestion is a request, and what its answer means with each of askedStatuses.
type oddQuestion struct {
	results, hidden string // the second with DeniedIsMissing
	// ask has the registry answer with a status, and makes the request.
	ask func(t *testing.T, o *origintest.Origin, h *upstream.Registries, image *origintest.Image, status int) error
}

// reading returns a request for an object, for which the registry has the status unless it is asked for the image by its digest.
func reading(ref func(*origintest.Image) content.Ref, imageToo bool) func(*testing.T, *origintest.Origin, *upstream.Registries, *origintest.Image, int) error {
	return func(t *testing.T, o *origintest.Origin, h *upstream.Registries, image *origintest.Image, status int) error {
		o.When(origintest.Where(func(r *origintest.Request) bool {
			return r.Kind != origintest.Ping && (imageToo || r.Kind != origintest.Manifest || !origintest.Of(image.Top.Digest).Matches(r))
		})).Status(status)
		_, _, err := slurp(t.Context(), h, ref(image), content.Whole)
		return err
	}
}

func signatureOf(i *origintest.Image) content.Ref {
	return tagRef(content.AttachedTags(i.Top.Digest)[1])
}
func listOf(i *origintest.Image) content.Ref  { return referrersRef(i.Top.Digest) }
func layerOf(i *origintest.Image) content.Ref { return blobRef(i.Blobs[0].Digest) }

var oddQuestions = map[string]oddQuestion{
	"tag":                  {"uuddmmulur", "uummmmulur", reading(func(*origintest.Image) content.Ref { return tagRef("1") }, true)},
	"manifest":             {"uuddmmulur", "uummmmulur", reading(func(i *origintest.Image) content.Ref { return tagRef("").At(i.Top.Digest) }, true)},
	"blob":                 {"uuddmmulur", "uummmmulur", reading(layerOf, false)},
	"tags":                 {"uuddmmulur", "uummmmulur", reading(func(*origintest.Image) content.Ref { return tagsRef() }, false)},
	"signature":            {"uummmmulur", "uummmmulur", reading(signatureOf, false)},
	"signature of refused": {"uuddmmulur", "uummmmulur", reading(signatureOf, true)},
	"referrers":            {"uu0000ulur", "uu0000ulur", reading(listOf, false)},
	"referrers of refused": {"uudd00ulur", "uu0000ulur", reading(listOf, true)},
	"storage": {"uuuummulur", "uuuummulur", func(t *testing.T, o *origintest.Origin, h *upstream.Registries, i *origintest.Image, status int) error {
		o.When(origintest.Host("storage.test")).Status(status)
		o.When(origintest.Blob, origintest.Host("hub.test")).Redirect("http://storage.test/v2/" + repo + "/blobs/" + i.Blobs[0].Digest.String())
		_, _, err := slurp(t.Context(), h, layerOf(i), content.Whole)
		return err
	}},
	"token": {"uudduuulur", "uummuuulur", func(t *testing.T, o *origintest.Origin, h *upstream.Registries, _ *origintest.Image, status int) error {
		o.When(origintest.Manifest).Status(401).Header("WWW-Authenticate", `Bearer realm="http://hub.test/token"`)
		o.When(origintest.Token).Status(status)
		_, _, err := slurp(t.Context(), h, tagRef("1"), content.Whole)
		return err
	}},
	"delete": {"0uddmmclur", "0uddmmclur", func(t *testing.T, o *origintest.Origin, h *upstream.Registries, _ *origintest.Image, status int) error {
		o.When(origintest.Manifest).Status(status)
		return h.DeleteManifest(t.Context(), tagRef("1"))
	}},
}

// TestMeaningOfEachStatus asks each question with and without a login, for a client and for a command, at a registry that hides what it does
// not have and at one that does not.
func TestMeaningOfEachStatus(t *testing.T) {
	testenv.Slow(t)
	for name, q := range oddQuestions {
		for i := range 8 {
			login, command, hides := i&1 > 0, i&2 > 0, i&4 > 0
			t.Run(fmt.Sprintf("%s/login=%t,command=%t,hides=%t", name, login, command, hides), func(t *testing.T) {
				var got []byte
				for _, status := range askedStatuses {
					synctest.Test(t, func(t *testing.T) {
						o, network := origintest.New(), new(origintest.Net)
						origintest.ServeIn(t, network, "hub.test:80", o)
						origintest.ServeIn(t, network, "storage.test:80", o)
						c := upstream.Config{Endpoints: []string{"http://hub.test"}, RedirectHosts: []string{"storage.test"}, DeniedIsMissing: hides,
							Push: name == "delete"}
						if login {
							c.Credentials = []upstream.Credential{{Username: "acme", Password: "secret"}}
						}
						h := registries(t, upstream.Options{Dial: network.DialContext, NoProxy: command}, c)
						got = append(got, kindLetter(q.ask(t, o, h, o.PutImage(repo, "1", origintest.Spec{}), status)))
					})
				}
				want := map[bool]string{false: q.results, true: q.hidden}[hides]
				if name == "token" && login {
					want = "uuuuuuulur" // the login itself is refused
				}
				if string(got) != want {
					t.Errorf("%v mean %s, want %s", askedStatuses, got, want)
				}
			})
		}
	}
}

// TestReferrersUnderTagOfRefusingRegistry has a registry refuse the API that it does not have.
func TestReferrersUnderTagOfRefusingRegistry(t *testing.T) {
	o := origintest.New()
	image := o.PutImage(repo, "1", origintest.Spec{})
	list := fmt.Sprintf(`{"schemaVersion":2,"manifests":[{"mediaType":"x/y","digest":%q,"size":1}]}`, content.Sum([]byte("x")))
	o.PutManifest(repo, content.AttachedTags(image.Top.Digest)[0], "application/vnd.oci.image.index.v1+json", origintest.Bytes([]byte(list)))
	o.When(origintest.Referrers).Status(403)
	_, got, err := slurp(t.Context(), registries(t, upstream.Options{}, at(origintest.Serve(t, o))), listOf(image), content.Whole)
	if err != nil || !bytes.Contains(got, []byte(content.Sum([]byte("x")).Hex())) {
		t.Errorf("%s, %v", got, err)
	}
}
