package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// Choice is what one text stands for.
type Choice struct {
	imagename.Item
	Text string
	Repo content.Ref   // zero if the name stands for no registry
	Refs []content.Ref // its images
	Err  error         // why there are none
}

// Find returns the client for the registry that has the images, and the images that the texts stand for. Of the tags that a range or a
// pattern matches it returns the newest, or all if that is 0. With push the client may write.
func (r *Flags) Find(ctx context.Context, cfg config.Loaded, texts []string, newest int, push bool) (src *Client,
	refs []content.Ref, err error) {
	src, all, err := r.FindEach(ctx, cfg, texts, newest, push)
	for _, c := range all {
		if c.Err != nil {
			_ = src.Close()
			return nil, nil, c.Err
		}
		refs = append(refs, c.Refs...)
	}
	return src, refs, err
}

// FindEach is find with a result for each text.
func (r *Flags) FindEach(ctx context.Context, cfg config.Loaded, texts []string, newest int,
	push bool) (*Client, []Choice, error) {
	name := r.imageNames(ctx, cfg)
	var all []Choice
	var registries []string
	for _, text := range texts {
		item, err := imagename.Parse(text)
		if err != nil {
			return nil, nil, cli.Misuse(fmt.Errorf("%q: %w", text, err))
		}
		c := Choice{Item: item, Text: text}
		if registry, repo, err := name(item.Name); err != nil {
			c.Err = cli.Misuse(fmt.Errorf("%q: %w", text, err))
		} else {
			c.Repo, registries = content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest}, append(registries, registry)
		}
		all = append(all, c)
	}
	src, err := r.Open(cfg, registries, push)
	if err != nil {
		return nil, nil, err
	}
	for n := range all {
		if c := &all[n]; c.Err == nil {
			c.Refs, c.Err = c.images(content.WithAsking(ctx), src, newest)
		}
	}
	return src, all, nil
}

// imageNames returns the function that finds the registry and the repository of a name. A server that is named decides that itself.
func (r *Flags) imageNames(ctx context.Context, cfg config.Loaded) func(name string) (registry, repo string, err error) {
	names := cfg.Config
	names.AnyUpstream = allowsAnyRegistry(cfg) || r.Address != FromUpstreams // the registry that is asked knows which it has
	here, tells := feature.Names(names).Image, r.Address != ""
	base, _ := r.base(cfg) // Open reports an invalid address
	local := feature.NewLive(cfg.Config).Names()
	return func(name string) (registry, repo string, err error) {
		first, _, more := strings.Cut(name, "/")
		ownHost, _ := local.CutOwnHost(name)
		mayBePrefixed := strings.Contains(base, "//"+first+"/") || r.Address == "" && ownHost != "" // or was imported under that name
		if !mayBePrefixed && (!tells || more && cli.RegistryHost.MatchString(first)) {
			return here(name)
		}
		doc := r.About(ctx, cfg, name)
		if doc.NameError != "" {
			return "", "", errors.New(cli.Printable(doc.NameError))
		}
		if registry, repo, ok := strings.Cut(doc.Name, "/"); ok {
			return registry, repo, nil
		}
		tells = false
		return here(name)
	}
}

// images returns the images that the text stands for.
func (c *Choice) images(ctx context.Context, src content.Source, newest int) (refs []content.Ref, err error) {
	ref := c.Repo
	if c.One() {
		ref.Tag, ref.Digest = c.Tag, c.Digest
		return []content.Ref{ref}, nil
	}
	tags, err := content.ReadTags(ctx, src, ref)
	if err != nil {
		return nil, err
	}
	for _, ref.Tag = range c.Choose(tags, newest) {
		refs = append(refs, ref)
	}
	if len(refs) == 0 {
		return nil, fmt.Errorf("%s/%s has no such tag", ref.Registry, ref.Repo)
	}
	return refs, nil
}
