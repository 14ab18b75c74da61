package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"
)

// goZstd compresses as BuildKit and podman do.
func goZstd(to io.Writer, from *os.File) error {
	w, err := zstd.NewWriter(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, from)
	return cmp.Or(err, w.Close())
}

func referenceZstd(level string) func(io.Writer, *os.File) error {
	return func(to io.Writer, from *os.File) error {
		cmd := exec.Command("zstd", level)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = from, to, os.Stderr
		return cmd.Run()
	}
}

// zstdChunked has skopeo write zstd:chunked: a frame for each file, and a table of contents.
func zstdChunked(to io.Writer, from *os.File) error {
	dir, err := os.MkdirTemp("", "chunked")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	skopeo := exec.Command("skopeo", "--insecure-policy", "copy", "--dest-compress-format", "zstd:chunked", "tarball:"+from.Name(), "oci:"+dir+":1")
	if said, err := skopeo.CombinedOutput(); err != nil {
		return fmt.Errorf("skopeo: %w: %s", err, said)
	}
	blobs, _ := filepath.Glob(filepath.Join(dir, "blobs", "*", "*")) // fails only for a malformed pattern
	for _, name := range blobs {
		if data, err := os.ReadFile(name); err == nil && strings.HasPrefix(string(data), "\x28\xb5\x2f\xfd") {
			_, err = to.Write(data)
			return err
		}
	}
	return fmt.Errorf("skopeo has written no zstd layer for %s", from.Name())
}

func uncompressed(to io.Writer, from *os.File) error {
	_, err := io.Copy(to, from)
	return err
}
