package content

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Inquiry makes a request to a registry with credentials find out whether its repository is public. The source then asks without the
// credentials first, and records what happens. It travels in the context, because the findings count even if the request fails.
type Inquiry struct {
	Host  string // the registry's own endpoint; any other may trust this server's address, so its response proves nothing
	Prior Prior

	// PublicOnly says that the result is useless unless it is public. It then costs no pull, and the error is that of NotProvenPublic.
	PublicOnly bool
	// Controls returns manifests of public repositories, which show whether a denial of ref is really an outage.
	Controls func(ref Ref) []Ref

	mu       sync.Mutex
	findings Findings
}

// Prior is what is known before an Inquiry.
type Prior uint8

const (
	NotKnownPublic Prior = iota
	WasPublic            // the repository was public when it was last asked
	ProvenPublic         // the requested object needs no further proof
)

// Findings are what the anonymous requests of an Inquiry have shown.
type Findings struct {
	AllowedAt time.Time // when the registry last allowed anonymous pulls: with a token, that is when it issued the token
	IsPrivate bool      // it has denied them, and served the credentials
	Failure   error     // they have failed for another reason, while the credentials worked
}

type inquiryKey struct{}

// WithInquiry returns ctx for the requests of an inquiry.
func WithInquiry(ctx context.Context, q *Inquiry) context.Context {
	return context.WithValue(ctx, inquiryKey{}, q)
}

// InquiryOf returns nil for a request that simply uses the configured credentials.
func InquiryOf(ctx context.Context) *Inquiry {
	q, _ := ctx.Value(inquiryKey{}).(*Inquiry)
	return q
}

// Record replaces the findings of an earlier attempt.
func (q *Inquiry) Record(f Findings) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.findings = f
}

// Findings returns the findings of the last attempt that had any.
func (q *Inquiry) Findings() Findings {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.findings
}

// Audience says who could have got the response to an Inquiry.
type Audience uint8

const (
	Unasked   Audience = iota // there was no inquiry, or an endpoint other than the registry's own has responded
	Unproven                  // the credentials were served, and nothing shows that others would be
	Anonymous                 // it was served without credentials
	Proven                    // the credentials were served something that is known to be public
	Mirrored                  // it comes from a store of public content, which says nothing about the repository today
)

// IsPublic reports whether the response is known to be public, or to have been.
func (a Audience) IsPublic() bool { return a >= Anonymous }

// NotProvenPublic returns the error for a request that wants only public content and could not get proof of that. It is a personal limit,
// because the same request of a user succeeds: it must neither be shared with others nor count as an outage.
func NotProvenPublic(registry string, cause error) error {
	return &LimitedError{Registry: registry, Of: LimitOnAnonymous, Detail: OneLine(cause.Error()), Personal: true}
}

// IsNotProvenPublic reports whether err comes from NotProvenPublic, here or at another member.
func IsNotProvenPublic(err error) bool {
	limit, ok := errors.AsType[*LimitedError](err)
	return ok && limit.Of == LimitOnAnonymous
}
