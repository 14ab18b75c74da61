package upstream_test

import (
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func TestShortcutsCostNoFurtherFailedLogin(t *testing.T) {
	for scheme, require := range map[string]func(*origintest.Origin){
		"Basic":  (*origintest.Origin).RequireBasic,
		"Bearer": func(o *origintest.Origin) { o.RequireToken(origintest.TokenServer{}) },
	} {
		failedLogins := func(request func(cache.Source, cache.Ref) (cache.Answer, error)) int {
			o := origintest.New()
			require(o)
			o.Account("ann", "right")
			blob := o.PutBlob(repo, origintest.Synthetic(1, 100))
			conf := at(origintest.Serve(t, o))
			conf.Credentials = []upstream.Credential{{Username: "ann", Password: "wrong"}}
			_, err := request(registries(t, upstream.Options{}, conf), blobRef(blob.Digest()))
			wantErr(t, err, cache.ErrUnavailable)
			return o.Count(origintest.Where((*origintest.Request).Authorized))
		}
		ctx := t.Context()
		plain := failedLogins(func(s cache.Source, ref cache.Ref) (cache.Answer, error) { return s.Open(ctx, ref, cache.Whole) })
		ranged := failedLogins(func(s cache.Source, ref cache.Ref) (cache.Answer, error) { return s.Open(ctx, ref, cache.Want{N: 10}) })
		head := failedLogins(func(s cache.Source, ref cache.Ref) (cache.Answer, error) { return s.Resolve(ctx, ref, cache.Whole) })
		if ranged != plain || head != plain {
			t.Errorf("%s: a range cost %d failed logins and a HEAD %d, want the %d of a plain GET", scheme, ranged, head, plain)
		}
	}
}

func TestShortcutsAreNotRepeatedInAnOutage(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout} {
		o := origintest.New()
		blob := o.PutBlob(repo, origintest.Synthetic(1, 100))
		o.When(origintest.HEAD).Status(status).Header("Retry-After", "3600")
		source := registries(t, upstream.Options{}, at(origintest.Serve(t, o)))
		_, err := source.Resolve(t.Context(), blobRef(blob.Digest()), cache.Whole)
		if repeats := o.Count(origintest.Blob, origintest.GET); err == nil || repeats > 0 {
			t.Errorf("after %d: got %v and %d GET requests, want an error and none", status, err, repeats)
		}
	}
}

func TestOnlyTagListsAtAzureAskForMetadata(t *testing.T) {
	const pull = "repository:" + repo + ":pull"
	for host, want := range map[string][]string{"corp.azurecr.io": {pull, pull + ",metadata_read"}, "corp.example": {pull}} {
		o := origintest.New()
		o.PutImage(repo, "latest", origintest.Spec{})
		o.RequireToken(origintest.TokenServer{})
		network := &fakeNetwork{rest: origintest.Serve(t, o).Addr()}
		source := registries(t, upstream.Options{Dial: network.Dial}, upstream.Config{Endpoints: []string{"http://" + host}})
		mustSlurp(t, source, tagRef("latest"))
		mustSlurp(t, source, tagsRef())
		var scopes []string
		for _, r := range o.Requests(origintest.Token) {
			query, _ := url.ParseQuery(r.Query) // A malformed query has no scope.
			scopes = append(scopes, query.Get("scope"))
		}
		if !slices.Equal(scopes, want) {
			t.Errorf("%s: got the scopes %q, want %q", host, scopes, want)
		}
	}
}
