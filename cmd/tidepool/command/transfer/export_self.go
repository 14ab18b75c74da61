package transfer

import (
	"bytes"
	"context"
	"crypto/x509"
	"debug/elf"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/deploy/ownimage"
	"github.com/tidepool-oci/tidepool/docs"
)

// addSelf adds an image with this program to those that are exported.
func (x *exporting) addSelf(r *bundle.Request) error {
	program, err := ownProgram()
	if err != nil {
		return err
	}
	image, err := newOwnImage(program)
	if err != nil {
		return err
	}
	image.Source, r.Source = r.Source, image
	r.Images = append(r.Images, bundle.Wanted{Name: image.name})
	return nil
}

// selfDir is the directory beside the exported file that has what installs tidepool at a site.
const selfDir = "tidepool-site"

// writeSelf writes it.
func (x *exporting) writeSelf() error {
	program, err := ownProgram()
	if err != nil {
		return err
	}
	dir := filepath.Join(filepath.Dir(x.out.File), selfDir)
	files := map[string][]byte{"tidepool": program, "images": []byte(filepath.Join("..", filepath.Base(x.out.File)) + "\n")}
	for _, f := range deploy.Site {
		files[f.Path] = []byte(f.Text)
	}
	for _, manual := range []fs.FS{docs.Pages, docs.Images} {
		err := fs.WalkDir(manual, ".", func(name string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() {
				files["docs/"+name], err = fs.ReadFile(manual, name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if x.out.Key != nil {
		der, err := x509.MarshalPKIXPublicKey(x.out.Key.Public())
		if err != nil {
			return err
		}
		files["sign.pub"] = pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	}
	for name, data := range files {
		name = filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, data, 0o755); err != nil {
			return err
		}
	}
	return nil
}

func ownProgram() ([]byte, error) {
	if runtime.GOOS != "linux" {
		return nil, cli.Misuse(fmt.Errorf("--self copies this program, which is for %s: run it on Linux", runtime.GOOS))
	}
	program, err := os.ReadFile("/proc/self/exe") // also if the file was replaced meanwhile
	if err != nil {
		return nil, err
	}
	f, err := elf.NewFile(bytes.NewReader(program))
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return nil, cli.Misuse(errors.New("--self copies this program, which needs libraries of this system: " +
			"use that of a package, or build it with CGO_ENABLED=0"))
	}
	return program, nil
}

// ownImage is a source that also has an image with this program, like that of Dockerfile. It has no certificates of authorities:
// an offline site asks no registry.
type ownImage struct {
	content.Source // of the other images
	own            content.Source
	name           content.Ref
}

func newOwnImage(program []byte) (*ownImage, error) {
	layer, err := ownimage.Layer(program, nil)
	if err != nil {
		return nil, err
	}
	config, err := ownimage.ConfigJSON(cli.Build().Version, layer)
	if err != nil {
		return nil, err
	}
	o := &ownImage{name: airgap.OwnRepository.Tagged(cli.Build().Version)}
	o.own, err = bundle.NewImage(o.name, config, layer)
	return o, err
}

// of returns the source that has an image.
func (o *ownImage) of(ref content.Ref) content.Source {
	if ref.Registry == o.name.Registry && ref.Repo == o.name.Repo {
		return o.own
	}
	return o.Source
}

// Resolve implements content.Source.
func (o *ownImage) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return o.of(ref).Resolve(ctx, ref, want)
}

// Open implements content.Source.
func (o *ownImage) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return o.of(ref).Open(ctx, ref, want)
}
