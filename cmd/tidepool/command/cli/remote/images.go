package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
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
	resolve := r.resolver(ctx, cfg)
	all := make([]Choice, len(texts))
	resolved := make([]names.Name, len(texts))
	var registries []string
	for i, text := range texts {
		item, err := imagename.Parse(text)
		if err != nil {
			return nil, nil, cli.Misuse(fmt.Errorf("%q: %w", text, err))
		}
		all[i] = Choice{Item: item, Text: text}
		if resolved[i], err = resolve(item.Name); err != nil {
			all[i].Err = cli.Misuse(fmt.Errorf("%q: %w", text, err))
			continue
		}
		registries = append(registries, resolved[i].Ref.Registry)
		for k, meaning := range resolved[i].Meanings {
			registries = append(registries, meaning.Ref.Registry)
			resolved[i].Meanings[k].Ref.Tag, resolved[i].Meanings[k].Ref.Digest = item.Tag, item.Digest
		}
	}
	src, err := r.Open(cfg, registries, push)
	if err != nil {
		return nil, nil, err
	}
	ctx = content.WithAsking(ctx)
	for i := range all {
		c := &all[i]
		if c.Err != nil {
			continue
		}
		name, err := names.Locate(resolved[i], func(meaning names.Name) (content.Digest, bool) { return c.lookUp(ctx, src, meaning.Ref) })
		c.Repo = name.Ref.Repository()
		if err != nil && push {
			c.Err = cli.Misuse(fmt.Errorf("%q: %w", c.Text, err))
		} else {
			c.Refs, c.Err = c.images(ctx, src, c.Repo, newest)
		}
	}
	return src, all, nil
}

// resolver returns the function that finds the repositories that a name may mean. The server decides that. The local configuration does
// only if there is no server, and for a name that begins with a registry, which means that registry everywhere.
func (r *Flags) resolver(ctx context.Context, cfg config.Loaded) func(text string) (names.Name, error) {
	settings := cfg.Config
	settings.AnyUpstream = allowsAnyRegistry(cfg) || r.Address != FromUpstreams // the registry that is asked knows which it has
	local := names.New(settings, nil)
	base, _ := r.base(cfg) // Open reports an invalid address
	hasServer, mayStandIn := true, true
	return func(text string) (names.Name, error) {
		host, _, hasHost := content.CutHost(text)
		ownHost, _ := local.Parser().CutOwnHost(text)
		mayBeServer := strings.Contains(base, "//"+host+"/") || r.Address == "" && ownHost != "" // or was imported under that name
		hasRegistry := hasHost && !mayBeServer
		var doc about.About
		if hasServer && (!hasRegistry || mayStandIn) {
			doc = r.About(ctx, cfg, text)
			hasServer, mayStandIn = doc.Name+doc.NameError != "", doc.StandIn != ""
		}
		name := names.Name{Ref: repositoryOf(doc.Name)}
		switch {
		case hasRegistry || !hasServer:
			var err error
			if name.Ref, err = local.AsWritten(text); err != nil {
				return name, err
			}
		case doc.NameError != "":
			return name, errors.New(cli.Printable(doc.NameError))
		}
		for _, other := range doc.Also {
			name.Meanings = append(name.Meanings, names.Name{Ref: repositoryOf(other)})
		}
		if name.Meanings != nil {
			name.Meanings = slices.Insert(name.Meanings, 0, names.Name{Ref: name.Ref})
		}
		return name, nil
	}
}

func repositoryOf(name string) content.Ref {
	registry, repo, _ := strings.Cut(name, "/")
	return content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest}
}

// lookUp reports whether a repository has any image that the text stands for. Only the registry's word counts as evidence that it has none.
func (c *Choice) lookUp(ctx context.Context, src content.Source, repo content.Ref) (digest content.Digest, exists bool) {
	refs, err := c.images(ctx, src, repo, 1)
	if err != nil {
		return digest, false
	}
	a, err := src.Resolve(ctx, refs[0], content.Whole)
	if a.Body != nil {
		_ = a.Body.Close()
	}
	return a.Digest, !errors.Is(err, content.ErrNotFound)
}

// images returns the images of a repository that the text stands for.
func (c *Choice) images(ctx context.Context, src content.Source, ref content.Ref, newest int) (refs []content.Ref, err error) {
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
