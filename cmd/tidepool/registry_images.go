package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// choice is what one text stands for.
type choice struct {
	warm.Item
	text string
	repo content.Ref   // zero if the name stands for no registry
	refs []content.Ref // its images
	err  error         // why there are none
}

// find returns the client for the registry that has the images, and the images that the texts stand for. Of the tags that a range or a
// pattern matches it returns the newest, or all if that is 0. With push the client may write.
func (r *registryFlags) find(ctx context.Context, cfg config.Loaded, texts []string, newest int, push bool) (src *upstream.Registries,
	refs []content.Ref, err error) {
	src, all, err := r.findEach(ctx, cfg, texts, newest, push)
	for _, c := range all {
		if c.err != nil {
			_ = src.Close()
			return nil, nil, c.err
		}
		refs = append(refs, c.refs...)
	}
	return src, refs, err
}

// findEach is find with a result for each text.
func (r *registryFlags) findEach(ctx context.Context, cfg config.Loaded, texts []string, newest int,
	push bool) (*upstream.Registries, []choice, error) {
	name := r.imageNames(ctx, cfg)
	var all []choice
	var registries []string
	for _, text := range texts {
		item, err := warm.Parse(text)
		if err != nil {
			return nil, nil, usageError{fmt.Errorf("%q: %w", text, err)}
		}
		c := choice{Item: item, text: text}
		if registry, repo, err := name(item.Name); err != nil {
			c.err = usageError{fmt.Errorf("%q: %w", text, err)}
		} else {
			c.repo, registries = content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest}, append(registries, registry)
		}
		all = append(all, c)
	}
	src, err := r.open(cfg, registries, push)
	if err != nil {
		return nil, nil, err
	}
	for n := range all {
		if c := &all[n]; c.err == nil {
			c.refs, c.err = c.images(content.WithAsking(ctx), src, newest)
		}
	}
	return src, all, nil
}

// imageNames returns the function that finds the registry and the repository of a name. A server that is named decides that itself.
func (r *registryFlags) imageNames(ctx context.Context, cfg config.Loaded) func(name string) (registry, repo string, err error) {
	names := cfg.Config
	names.AnyUpstream = names.AnyUpstream || r.address != fromUpstreams // the registry that is asked knows which it has
	here, tells := server.ImageName(names), r.address != ""
	return func(name string) (registry, repo string, err error) {
		if first, _, more := strings.Cut(name, "/"); !tells || more && registryHost.MatchString(first) {
			return here(name)
		}
		doc := r.about(ctx, cfg, name)
		if doc.NameError != "" {
			return "", "", errors.New(printable(doc.NameError))
		}
		if registry, repo, tells = strings.Cut(doc.Name, "/"); !tells {
			return here(name)
		}
		return registry, repo, nil
	}
}

// images returns the images that the text stands for.
func (c *choice) images(ctx context.Context, src content.Source, newest int) (refs []content.Ref, err error) {
	ref := c.repo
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
