package waiting

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// source responds after some time, unless it is canceled first.
type source struct {
	takes time.Duration
	err   error
}

type body struct {
	io.Reader
	ctx context.Context
}

func (body) Close() error { return nil }

func (s source) named(name string) func(context.Context) (content.Answer, error) {
	return func(ctx context.Context) (content.Answer, error) {
		if err := await(ctx, time.Now(), s.takes); err != nil || s.err != nil {
			return content.Answer{}, errors.Join(err, s.err)
		}
		return content.Answer{Via: name, Body: body{ctx: ctx}}, nil
	}
}

func TestHedgeReturnsTheFirstResponse(t *testing.T) {
	const second = time.Second
	slow := source{takes: 5 * second}
	lacking := source{err: content.ErrNotHeld}
	failsLate := source{takes: 3 * second, err: content.ErrUnavailable}
	for name, c := range map[string]struct {
		primary, fallback source
		winner            string
		err               error
		after             time.Duration
	}{
		"a prompt primary":           {primary: source{takes: second}, winner: "primary", after: second},
		"a primary that is down":     {primary: source{err: content.ErrUnavailable}, winner: "fallback"},
		"a primary that hangs":       {primary: source{takes: time.Hour}, winner: "fallback", after: 2 * second},
		"a denial":                   {primary: source{err: content.ErrDenied}, err: content.ErrDenied},
		"a fallback that hangs":      {primary: slow, fallback: source{takes: time.Hour}, winner: "primary", after: 5 * second},
		"a fallback without content": {primary: slow, fallback: lacking, winner: "primary", after: 5 * second},
		"a late outage":              {primary: failsLate, fallback: source{takes: 2 * second}, winner: "fallback", after: 4 * second},
		"two failures":               {primary: source{err: content.ErrUnavailable}, fallback: lacking, err: content.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				a, err := Hedge(t.Context(), 2*second, c.primary.named("primary"), c.fallback.named("fallback"))
				if took := time.Since(began); a.Via != c.winner || !errors.Is(err, c.err) || took != c.after {
					t.Errorf("got %q and %v after %v, want %q and %v after %v", a.Via, err, took, c.winner, c.err, c.after)
				}
				if b, ok := a.Body.(body); ok && b.ctx.Err() != nil {
					t.Error("the winner's context has ended, want its body to be readable")
				}
			})
		})
	}
}
