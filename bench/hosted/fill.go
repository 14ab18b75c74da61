package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	registry = "apps.test"
	imageIs  = "application/vnd.oci.image.manifest.v1+json"
	// referred is how many images have a signature that refers to them.
	referred = 100
)

// repo returns the repository of the n-th tag.
func (f *figure) repo(n int) string { return fmt.Sprintf("team/app%06d", n%f.Repositories) }

func tag(n int) string { return fmt.Sprintf("v%06d", n) }

type desc map[string]any

func descOf(kind string, data []byte) desc {
	return desc{"mediaType": kind, "digest": content.Sum(data).String(), "size": len(data)}
}

// image returns the manifest and the blobs of an image. All images share a layer.
func image(n int, more desc) (manifest []byte, blobs [][]byte) {
	blobs = [][]byte{fmt.Appendf(nil, "{\"image\": %d}", n), []byte("a layer of all images"), fmt.Appendf(nil, "the layer of image %d", n)}
	m := desc{"schemaVersion": 2, "mediaType": imageIs, "config": descOf("application/vnd.oci.image.config.v1+json", blobs[0]), "layers": []desc{
		descOf("application/vnd.oci.image.layer.v1.tar", blobs[1]), descOf("application/vnd.oci.image.layer.v1.tar", blobs[2]),
	}}
	for key, value := range more {
		m[key] = value
	}
	manifest, _ = json.Marshal(m) // it has only texts and numbers
	return manifest, blobs
}

// fill pushes the images to the store itself, without waiting for the disk. Clients would take ten times as long.
func (s *server) fill(ctx context.Context) error {
	c, err := cache.New(ctx, nil, cache.Options{Dir: s.Dir, Disk: 1 << 40, FS: noSync{}, Hosted: func(string) bool { return true }, ScrubRate: -1})
	if err != nil {
		return err
	}
	for n := range s.Tags {
		if err = push(ctx, c, s.repo(n), tag(n), n, nil); err != nil {
			break
		}
		if n < referred {
			subject, _ := image(n, nil)
			if err = push(ctx, c, s.repo(n), "", n, desc{"subject": descOf(imageIs, subject)}); err != nil {
				break
			}
		}
	}
	err = cmp.Or(err, c.Close())
	return err
}

func push(ctx context.Context, c *cache.Cache, repo, tag string, n int, more desc) error {
	manifest, blobs := image(n, more)
	ref := cache.Ref{Registry: registry, Repo: repo, Kind: cache.KindManifest, Tag: tag}
	for _, b := range blobs {
		u, err := c.StartUpload(ref, "")
		if err == nil {
			err = u.Finish(ctx, bytes.NewReader(b), 0, content.Sum(b), func() {})
		}
		if err != nil {
			return err
		}
	}
	if tag == "" {
		ref.Digest = content.Sum(manifest)
	}
	_, err := c.Push(ctx, cache.Push{Ref: ref, MediaType: imageIs, Data: manifest})
	return err
}

// noSync is the file system without its syncs.
type noSync struct{}

// file has none of the methods by which a file is synced.
type file struct {
	io.Reader
	io.Seeker
	io.ReaderAt
	io.WriterAt
	io.Closer
	stat func() (fs.FileInfo, error)
}

func (f file) Stat() (fs.FileInfo, error) { return f.stat() }
func (file) Sync() error                  { return nil }

func (noSync) OpenFile(name string, flag int, perm fs.FileMode) (cache.File, error) {
	f, err := os.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return file{f, f, f, f, f, f.Stat}, nil
}

func (noSync) Rename(from, to string) error                { return os.Rename(from, to) }
func (noSync) Remove(name string) error                    { return os.RemoveAll(name) }
func (noSync) MkdirAll(dir string, perm fs.FileMode) error { return os.MkdirAll(dir, perm) }
func (noSync) ReadDir(dir string) ([]fs.DirEntry, error)   { return os.ReadDir(dir) }
func (noSync) Lstat(name string) (fs.FileInfo, error)      { return os.Lstat(filepath.Clean(name)) }
func (noSync) SyncFS(cache.File) error                     { return nil }
func (noSync) Space(string) (free, total int64, err error) { return 1 << 40, 1 << 40, nil }
