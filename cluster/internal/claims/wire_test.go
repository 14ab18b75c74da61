package claims

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// FuzzClaimRequest checks that a member takes only entries of pushed content in the claimed repository, whatever another one sends.
// Guards against CVE-2025-59352.
func FuzzClaimRequest(f *testing.F) {
	repo, d := content.Ref{Registry: "apps.corp", Repo: "app", Kind: content.KindManifest}, content.Sum([]byte("{}"))
	pin := cache.Pin{Ref: repo.At(d), Owner: cache.PushOwner, At: time.Unix(1, 0), Parts: []cache.Part{{Ref: repo.At(d), Digest: d}}}
	other, manual := pin, pin
	other.Ref.Repo, manual.Owner = "other", "manual"
	for _, p := range []cache.Pin{pin, other, manual} {
		q := requestOf(repo, 1)
		q.Entries = new(Claims).docOf(cache.Entries{Pins: []cache.Pin{p}, Removals: []cache.Removal{{Owner: p.Owner, Ref: p.Ref, At: p.At}},
			Manifests: map[content.Digest][]byte{d: []byte("{}")}})
		b, err := json.Marshal(q)
		if _, bad := q.Entries.entries(repo); err != nil || (bad == nil) != (p.Owner == pin.Owner && p.Ref == pin.Ref) {
			f.Fatalf("%s: %v, %v", b, err, bad)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var q claimRequest
		if json.Unmarshal(b, &q) != nil {
			return
		}
		repo, err := q.repo()
		e, bad := q.Entries.entries(repo)
		if err != nil || bad != nil {
			return
		}
		for _, p := range e.Pins {
			e.Removals = append(e.Removals, cache.Removal{Owner: p.Owner, Ref: p.Ref})
		}
		for _, x := range e.Removals {
			if x.Ref.Check() != nil || x.Ref.Repository() != repo || !cache.IsPushOwner(x.Owner) {
				t.Errorf("%s of %s is taken for %s", x.Ref, x.Owner, repo)
			}
		}
	})
}
