package sender

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// A site that got a layer as a delta will want its next version in the same way. So that delta is made as soon as the version is stored.

const (
	// maxAhead is how many new layers wait for that. Further ones get their deltas when a site asks.
	maxAhead = 256
	// aheadPause is the time between two looks at whether the Sender is idle. It also lets a site that has caused the download ask first.
	aheadPause = time.Second
)

// sentKey is the key of the hint that a delta was sent for a layer, for any layer of a repository, or with the zero Ref for any at all.
func sentKey(ref content.Ref) string { return "delta sent\x00" + ref.String() }

func (s *Sender) recordSent(layer content.Ref) {
	s.cache.LeaveHint(sentKey(layer), "yes")
	s.cache.LeaveHint(sentKey(layer.Repository()), "yes")
	s.cache.LeaveHint(sentKey(content.Ref{}), "yes")
	if begin := s.beginAhead.Load(); begin != nil {
		(*begin)()
	}
}

// WorkAhead makes deltas ahead of time. As soon as any site has used a delta, subscribe gets the function to call for each newly stored
// blob, which returns at once. earlier is as in receiver.Options.
func (s *Sender) WorkAhead(earlier func(context.Context, content.Ref) content.Earlier, subscribe func(stored func(content.Ref))) {
	layers := make(chan content.Ref, maxAhead)
	s.running.Go(func() {
		for {
			select {
			case layer := <-layers:
				if s.cache.Hint(sentKey(layer.Repository())) != "" {
					s.makeAhead(layer, earlier(s.closing, layer))
				}
			case <-s.closing.Done():
				return
			}
		}
	})
	begin := sync.OnceFunc(func() {
		subscribe(func(layer content.Ref) {
			select {
			case layers <- layer:
			default:
			}
		})
	})
	s.beginAhead.Store(&begin)
	if s.cache.Hint(sentKey(content.Ref{})) != "" {
		begin()
	}
}

// makeAhead makes the delta from the best offer that a site is known to have. It starts again whenever a request has displaced it.
func (s *Sender) makeAhead(layer content.Ref, e content.Earlier) {
	wasSent := func(d content.Digest) bool { return s.cache.Hint(sentKey(layer.Blob(d))) != "" }
	i := slices.IndexFunc(e.Offers, func(offer []content.Digest) bool { return slices.ContainsFunc(offer, wasSent) })
	if i < 0 {
		return
	}
	ctx, d := content.WithUrgency(s.closing, content.Warming), e.Delta(layer, e.Offers[i])
	const maxTries = 10
	for tries := 0; tries < maxTries && system.Sleep(ctx, aheadPause) == nil && !wasSent(layer.Digest) && s.authorize(ctx, d) == nil; {
		file, err := s.stored(ctx, d)
		if err == nil {
			_ = file.Close()
		}
		if !errors.Is(err, content.ErrPending) {
			return
		}
		if done := s.start(ctx, d, true); done != nil {
			<-done
			tries++
		}
	}
}
