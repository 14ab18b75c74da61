package command

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestRehearsalListsWhatWasPulled pulls as containerd and an admission controller do, and exports what ls --since prints.
func TestRehearsalListsWhatWasPulled(t *testing.T) {
	testenv.Slow(t)
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			t.Parallel()
			clock, upstream := newCalendar(), newPublisher(rand.New(rand.NewPCG(1, 0)), false)
			s := startSite(t, clock.now, members, "1GiB", origintest.Serve(t, upstream.origin).URL+"/v2/docker.io", "")
			earlier, tagged := upstream.publish(simApp, bothPlatforms, "earlier"), upstream.publish(simApp, bothPlatforms, "1")
			byDigest := upstream.publish(simApp+"s", bothPlatforms)
			upstream.sign(tagged)
			s.get(simApp, "manifests", "earlier")
			s.partsOf(earlier)
			clock.skip(3 * time.Hour)
			s.request(http.MethodHead, "http://"+s.members[0].Addr.String()+"/v2/library/app/manifests/1", nil)
			s.partsOf(tagged)
			s.partsOf(byDigest)

			want := []string{simApp + ":1@" + tagged.top.Digest.String(), byDigest.name()}
			list := func() string {
				code, output := commandAt(context.Background(), clock.now, append(s.flags(1)[2:], "ls", "--since", "2h")...)
				if code != 0 {
					t.Fatalf("exit code %d: %s", code, output)
				}
				return output
			}
			s.await("the last request to be recorded", func() bool { return len(strings.Fields(list())) >= len(want) })
			if got := strings.Fields(list()); !slices.Equal(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
			file := filepath.Join(t.TempDir(), "images.txt")
			s.must(os.WriteFile(file, []byte(list()), 0o600))
			code, output := commandAt(t.Context(), clock.now, append(s.flags(0), "export", "-f", file, "-o", file+".tar", "app:earlier")...)
			if code != 0 || !strings.Contains(output, "3 images") {
				t.Errorf("exit code %d: %s", code, output)
			}
			if got := strings.Fields(list()); !slices.Equal(got, want) {
				t.Errorf("after an export: got %q, want %q", got, want)
			}
		})
	}
}
