package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

var imageNames = []string{"debian", "python", "node", "java", "go"}

// imageLayers has the layers of the images. Those of Java and Go have the program only, so that no base hides what it costs.
var imageLayers = map[string][]string{
	"debian": {"base"}, "python": {"base", "install", "python"}, "node": {"base", "node"}, "java": {"java"}, "go": {"go"},
}

func measureVisits(ctx context.Context, o options) error {
	table := rig.NewTable(os.Stdout, "image", "first file", "second, without deltas", "with them", "third, without deltas", "with them")
	for _, name := range o.images {
		cells, err := visits(ctx, o, name)
		if err != nil {
			return err
		}
		table.Row(append([]string{name}, cells...)...)
	}
	return nil
}

// visits carries three versions of an image to a new site, with the commands of docs/air-gap.md, and returns the sizes of the files.
func visits(ctx context.Context, o options, name string) (cells []string, err error) {
	origin, dir := origintest.New(), filepath.Join(o.Dir, name)
	registry, err := origintest.Listen(origin, nil)
	if err != nil {
		return nil, err
	}
	defer registry.Close()
	centre := rig.NewServer(o.Binary, filepath.Join(dir, "centre"), "--upstream", "docker.io="+registry.URL)
	site := rig.NewServer(o.Binary, filepath.Join(dir, "site"))
	site.Config = "offline: true\naccess: {open: true}\n"
	servers := rig.Cluster{centre, site}
	defer servers.Kill()
	if err := servers.Start(ctx); err != nil {
		return nil, err
	}
	key, file, receipt := filepath.Join(dir, "key"), filepath.Join(dir, "site.tar"), filepath.Join(dir, "receipt.txt")
	if err := writeKey(key); err != nil {
		return nil, err
	}
	export := func(args ...string) (int64, error) {
		if err := tidepool(ctx, centre, append([]string{"export", "-o", file, "--sign-key", key}, args...)...); err != nil {
			return 0, err
		}
		return sizeOf(file)
	}
	for version := 1; version <= 3; version++ {
		img, err := o.image(name, version)
		if err != nil {
			return nil, err
		}
		origin.Put("library/"+name, fmt.Sprint(version), img)
		args, whole := []string{fmt.Sprint(name, ":", version)}, int64(0)
		if version > 1 {
			args = append(args, "--have", receipt)
			// Without --list, or export would assume that the site has imported this bundle and deleted the old layers.
			if whole, err = export(append(args, "--deltas=false")...); err != nil {
				return nil, err
			}
		}
		size, err := export(append(args, "--list", "site")...)
		if err != nil {
			return nil, err
		}
		if version > 1 {
			cells = append(cells, megabytes(whole), share(size, whole))
		} else {
			cells = append(cells, megabytes(size))
		}
		err = tidepool(ctx, site, "import", file, "--verify-key", key, "--remove", "--yes", "--receipt", receipt, "--sign-key", key)
		if err != nil {
			return nil, err
		}
		if err := site.Registry.PullAsDocker(ctx, rig.Named("library/"+name, fmt.Sprint(version), img)); err != nil {
			return nil, err
		}
	}
	return cells, nil
}

// image returns a version of an image, compressed by Go's gzip.
func (o options) image(name string, version int) (*origintest.Image, error) {
	var layers [][]byte
	for _, layer := range imageLayers[name] {
		file, err := o.layer(layer, version, "go")
		if err != nil {
			return nil, err
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		layers = append(layers, data)
	}
	return origintest.ImageOf(layers...), nil
}

// tidepool runs a command on the machine of a server.
func tidepool(ctx context.Context, at *rig.Server, args ...string) error {
	cmd := exec.CommandContext(ctx, at.Binary, slices.Concat(args, []string{"--listen", at.Listen, "--admin", at.Admin})...)
	cmd.Dir, cmd.Env = at.Dir, append(programtest.Environment(at.Dir), "TMPDIR="+at.Dir)
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("tidepool %v: %w: %s", args, err, said)
	}
	return nil
}

func writeKey(file string) error {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
}
