package command

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestImportKilled kills an import after it has brought the images of a list: before it deletes anything, and between two deletions.
// The next run deletes the rest, and nothing else.
func TestImportKilled(t *testing.T) {
	testenv.Slow(t)
	gone := []string{app + ":1", app + ":2"}
	for deleted := range gone {
		g := newAirGap(t)
		pushedHere := g.versions("library/app", "1", "2", "3")[0]
		g.export("1.tar", "plant", "app:1", "app:2")
		g.load(0, "1.tar")
		pushed(t, g.site, "docker.io/library/own", "1", pushedHere)
		g.export("2.tar", "plant", "app:3", "--since", g.file("1.tar"))

		started := make(chan *os.Process, 1)
		process := sync.OnceValue(func() *os.Process { return <-started })
		var deletions atomic.Int32
		to := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: g.site.Addr.String()})
		door := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodDelete && int(deletions.Add(1)) > deleted {
				if err := process().Kill(); err != nil {
					t.Error(err)
				}
				return
			}
			to.ServeHTTP(w, r)
		}))
		running := exec.CommandContext(t.Context(), "tidepool", "import", g.file("2.tar"), "--remove", "--yes", "--to", door.URL,
			"--want", g.file("want.txt"))
		var out bytes.Buffer
		running.Stdout, running.Stderr = &out, &out
		g.must(running.Start())
		started <- running.Process // Start sets it only after the process has begun to run
		err := running.Wait()
		door.Close()
		if err == nil || running.ProcessState.ExitCode() != -1 {
			t.Fatalf("it was not killed: %v %s", err, &out)
		}
		g.has(false, gone[:deleted]...)
		g.has(true, append(gone[deleted:len(gone):len(gone)], app+":3", "docker.io/library/own:1")...)

		if doc := g.load(0, "2.tar", "--remove", "--yes"); doc.Bytes != 0 || !slices.Equal(deletedTags(doc.Unlisted), gone[deleted:]) {
			t.Errorf("%+v %+v", doc, doc.Unlisted)
		}
		g.has(false, gone...)
		g.has(true, app+":3", "docker.io/library/own:1")
	}
}
