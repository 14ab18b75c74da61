package cache

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestReadErrorsKeepPushed reads pushed content while the disk gives errors, as a network disk does that is away for a moment. Nobody
// else has this content, so it must be there afterwards.
func TestReadErrorsKeepPushed(t *testing.T) {
	for name, size := range map[string]int{"small": 100, "large": 1 << 20} {
		for how, use := range map[string]func(context.Context, *Cache, Ref, []byte){
			"pull":  func(ctx context.Context, c *Cache, ref Ref, data []byte) { _ = read(ctx, c, ref, 0, -1, data) },
			"range": func(ctx context.Context, c *Cache, ref Ref, data []byte) { _ = read(ctx, c, ref, 10, 20, data) },
			"scrub": func(ctx context.Context, c *Cache, _ Ref, _ []byte) { c.store.Scrub(ctx, c.o.ScrubRate) },
			"pin": func(ctx context.Context, c *Cache, ref Ref, _ []byte) {
				_ = c.Mount(ctx, ref, Ref{Registry: ownRegistry, Repo: "other", Kind: KindBlob})
			},
		} {
			t.Run(name+" "+how, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					files, data := &faulty{}, randomBytes(1, size)
					c := open(t, newFakeRegistry(), Options{FS: files, Hosted: func(name string) bool { return name == ownRegistry }})
					ref := Ref{Registry: ownRegistry, Repo: "app", Kind: KindBlob, Digest: Sum(data)}
					u, err := c.StartUpload(ref, "")
					if err == nil {
						err = u.Finish(t.Context(), bytes.NewReader(data), 0, ref.Digest, func() {})
					}
					if err != nil {
						t.Fatal(err)
					}
					c.store.Memory.Drop(ref.Digest)
					files.when(func(a operation) error {
						if a.verb == "read" {
							return unix.EIO
						}
						return nil
					})
					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					use(ctx, c, ref, data)
					files.when(nil)
					time.Sleep(settleTime)
					if err := read(t.Context(), c, ref, 0, -1, data); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}
