package bucket

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// What only a login is known to have got has names of its own, because a server without one must not find it. Everything else has the plain
// names, even if a server with a login has fetched it. Such a server reads both, so adding a login hides nothing.

// needsLogin reports whether a response of a registry is stored under the names for a login.
func (c *Cached) needsLogin(ref content.Ref, audience content.Audience) bool {
	return c.Access(ref.Registry) == WithLogin && !audience.IsPublic()
}

// notePublic gives the plain name to content that was read under the name for a login and has proven to be public, so that an empty disk can
// serve it to anyone in an outage. Upload writes the name.
func (c *Cached) notePublic(ref content.Ref, r record, audience content.Audience) {
	if r.needsLogin && audience.IsPublic() {
		c.fetched.Add(ref, &record{})
	}
}

func named(ref content.Ref, needsLogin bool) content.Ref {
	if needsLogin {
		ref.Registry += "!login"
	}
	return ref
}

// keyOf returns the key of a tag, a manifest, or the record that a repository has a blob.
func (c *Cached) keyOf(ref content.Ref, needsLogin bool) string {
	switch ref = named(ref, needsLogin); {
	case ref.Kind == content.KindBlob:
		return c.in.hasKey(ref)
	case ref.Tag != "":
		return c.in.repo(ref).tags() + ref.Tag
	}
	return c.in.repo(ref).manifest(ref.Digest)
}

// smallObject is the content of a key of keyOf.
type smallObject struct {
	record
	data []byte
}

// getEach returns the objects that this server may read for ref, the one with the plain name first. It has an error if it finds none.
func (c *Cached) getEach(ctx context.Context, ref content.Ref) (all []smallObject, _ error) {
	var objects [2]smallObject
	failures := [2]error{content.ErrNotFound, content.ErrNotFound}
	get := func(i int, needsLogin bool) {
		data, o, err := c.getAll(ctx, named(ref, needsLogin), c.keyOf(ref, needsLogin))
		objects[i], failures[i] = smallObject{record{at: sentBefore(o), needsLogin: needsLogin}, data}, err
	}
	var second sync.WaitGroup
	if c.Access(ref.Registry) == WithLogin {
		second.Go(func() { get(1, true) })
	}
	get(0, false)
	second.Wait()
	var failure error
	for i, err := range failures {
		if err == nil {
			all = append(all, objects[i])
		} else if !errors.Is(err, content.ErrNotFound) {
			failure = err
		}
	}
	if len(all) == 0 {
		return nil, cmp.Or(failure, failures[0])
	}
	return all, nil
}

// getFirst is getEach for a digest. It has the later of the two times, which decides how long a private repository's content is allowed.
func (c *Cached) getFirst(ctx context.Context, ref content.Ref) (smallObject, error) {
	all, err := c.getEach(ctx, ref)
	if err != nil {
		return smallObject{}, err
	}
	first := all[0]
	if last := all[len(all)-1]; last.at.After(first.at) {
		first.at = last.at
	}
	return first, nil
}

// weaker returns the audience of a response that combines those for a tag and for its manifest.
func weaker(a, b content.Audience) content.Audience {
	switch {
	case a == content.Unproven || b == content.Unproven:
		return content.Unproven
	case a == content.Unasked || b == content.Unasked:
		return content.Unasked
	}
	return a
}
