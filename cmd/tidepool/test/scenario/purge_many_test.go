package scenario

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestPurgeOfManyImagesIsCompleteAtAllMembersWhenItReturns(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		var names []string
		var images []*origintest.Image
		for i := range 8 {
			images, names = append(images, smallImage(i)), append(names, fmt.Sprintf(`"app:%d"`, i))
			f.hub.Put(repo, fmt.Sprint(i), images[i])
			f.members[i%3].pulls(fmt.Sprint(i), images[i])
		}
		f.members[0].command("purge", `{"images":[%s]}`, strings.Join(names[1:], ","))
		for i, img := range images {
			for _, part := range append(img.Blobs, img.Top) {
				isStored := false
				for _, w := range f.members {
					isStored = isStored || w.store.Holds(part.Digest)
				}
				if isStored != (i == 0) {
					t.Errorf("%s of image %d is stored: %t; want only the first image to stay", part.MediaType, i, isStored)
				}
			}
		}
	})
}

func TestPinsCanBeListedWithoutPushedImages(t *testing.T) {
	fleetTest(t, 1, fleetSetup{takesPushes: true}, func(t *testing.T, f *fleet) {
		f.pinSome(1)
		f.members[0].pushImage("docker.io/"+repo, "1", smallImage(7))
		for query, want := range map[string]int{"": 2, "?pushed=false": 1} {
			if got := docOf[pins.Pins](t, f.members[0], "/api/v1/pins"+query).Pins; len(got) != want || got[want-1].Owner != "operator" {
				t.Errorf("%q: got %+v, want %d pins, with the operator's", query, got, want)
			}
		}
	})
}
