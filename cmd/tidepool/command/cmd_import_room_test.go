package command

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestImportCountsOnlyRoomThatReplacedImagesFree imports a bundle that would fit only if a replaced image freed a layer that another image
// still needs.
func TestImportCountsOnlyRoomThatReplacedImagesFree(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	const mib = 1 << 20
	imageOf := func(seed uint64, size int64) *origintest.Image {
		return origintest.Build(origintest.Spec{Seed: seed, Layers: []origintest.Layer{{Size: size, Form: origintest.Raw}}})
	}
	clock, hub := newCalendar(), origintest.New()
	source := startRetaining(t, clock, 1, hub, "")
	site := &retaining{simSite: startSite(t, clock.now, 1, "16MiB", "http://127.0.0.1:1", offlineSite), clock: clock}
	export := func(images ...string) string {
		file := filepath.Join(t.TempDir(), "bundle.tar")
		source.run(append([]string{"export", "-o", file}, images...)...)
		return file
	}
	old := imageOf(1, 8*mib)
	hub.Put("library/a", "1", old)
	hub.Put("library/stays", "1", old)
	site.run("import", export("a:1", "stays:1"))

	hub.Put("library/a", "1", imageOf(2, 5*mib))
	hub.Put("library/z", "1", imageOf(3, 5*mib))
	if code, output := site.try("import", export("a:1", "z:1")); code != 1 || !strings.Contains(output, "nothing was imported") {
		t.Errorf("exit code %d, want 1 and that nothing was imported: %s", code, output)
	}
	site.wantImage("library/a", "1", old)

	hub.Put("library/stays", "1", imageOf(2, 5*mib)) // now the old layer goes with the second of its images
	site.run("import", export("a:1", "stays:1", "z:1"))
	site.wantImage("library/z", "1", imageOf(3, 5*mib))
}
