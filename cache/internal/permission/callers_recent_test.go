package permission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestLatePermission(t *testing.T) {
	const permissionTTL = 5 * time.Minute
	synctest.Test(t, func(t *testing.T) {
		p := newRecentGrants()
		allows := func(req Request) bool { return time.Since(p.allowed(req)) < permissionTTL }
		req := Request{Ref: Ref{Registry: "reg.test", Repo: "a", Kind: content.KindManifest}, Caller: "alice"}
		began := time.Now()
		time.Sleep(time.Second)
		p.record(req, time.Now(), content.ErrDenied)
		time.Sleep(time.Second)
		p.record(req, began, nil)
		if allows(req) {
			t.Error("an answer to an older question undid a refusal")
		}
		p.record(req, time.Now(), content.ErrUnchanged)
		if !allows(req) {
			t.Error("a new yes is none")
		}
		for kind, want := range map[content.Kind]bool{
			content.KindBlob: true, content.KindManifest: true, content.KindTags: false, content.KindReferrers: false,
		} {
			req.Ref.Kind = kind
			if allows(req) != want {
				t.Errorf("a yes to a manifest, asked for %s: %v", kind, !want)
			}
		}
		time.Sleep(permissionTTL)
		req.Ref.Kind = content.KindManifest
		if allows(req) {
			t.Error("it lasts for longer than it should")
		}
		req.Ref.Repo = "b"
		p.record(req, time.Now(), content.ErrUnavailable)
		if allows(req) {
			t.Error("no answer is a yes")
		}
		for _, kind := range []content.Kind{content.KindBlob, content.KindTags, content.KindReferrers} {
			req.Ref.Kind = kind
			p.record(req, time.Now(), nil)
		}
		req.Ref.Kind = content.KindManifest
		if allows(req) {
			t.Error("lists and blobs are a yes to manifests")
		}
	})
}
