package twinsim

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// A hang is told from a slow bucket by giving up early, which must never turn into a wrong answer.
func TestSlowBucketHidesNothingFromAPush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := image{repo: "team/app", registry: hosted}
		w := newWorld(t, &history{setup: setup{topology: single, hasBucket: true, hostsInBucket: true, isVirtual: true}})
		s := w.newSession(step{operation: push, image: m, client: patientContainerd})
		defer s.close()
		w.Must(s.push())
		w.objects.spoil.Store(new(func(res http.ResponseWriter, r *http.Request) {
			time.Sleep(bucketSilence + 400*time.Millisecond)
			w.objects.routes.ServeHTTP(res, r)
		}))
		w.Stop(w.servers...)
		w.servers[0].Settings["data"] = t.TempDir()
		w.Start(w.servers...)
		base := "/v2/" + hosted + "/" + m.repo
		_, err := s.expect(http.StatusAccepted, http.MethodPost, base+"/blobs/uploads/", nil)
		w.Must(err)
		for _, path := range []string{"/manifests/" + tag, "/blobs/" + build(m, 0).Blobs[0].Digest.String()} {
			if _, err := s.expect(http.StatusOK, http.MethodHead, base+path, nil); err != nil {
				t.Errorf("%v, want the push to find it", err)
			}
		}
	})
}
