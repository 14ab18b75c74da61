package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// WarmOrder is the body of POST /api/v1/warm.
type WarmOrder struct {
	Images    []string `json:"images"`
	Platforms []string `json:"platforms"`
	Referrers string   `json:"referrers"`
	Newest    int      `json:"newest"`
	Pin       bool     `json:"pin"`
	Here      bool     `json:"here,omitempty"` // pin them at this member of a cluster, even if others own their tags

	DryRun bool `json:"dry_run,omitempty"` // only say how many pulls it would cost
	Cost   bool `json:"-"`                 // say that first; it is sent as ?cost=true
}

// PurgeOrder is the body of POST /api/v1/purge.
type PurgeOrder struct {
	Images []string `json:"images"`
	DryRun bool     `json:"dry_run"`
	Here   bool     `json:"here"`

	Deleted bool `json:"deleted,omitempty"` // only pushed images that were deleted: of the repositories in Images, or of all
}

// unpinOrder is the body of POST /api/v1/unpin.
type unpinOrder struct {
	Images []string `json:"images"`
}

// TagOrder is the body of POST /api/v1/tag. It moves a tag, or releases one that was moved.
type TagOrder struct {
	Image string `json:"image"`          // with its digest
	Tag   string `json:"tag"`            // "": the tag in Image is released
	Here  bool   `json:"here,omitempty"` // at this member of a cluster, even if another one owns the tag
}

// LostOrder is the body of POST /api/v1/lost.
type LostOrder struct {
	Member string `json:"member"`
}

// PullsOrder is the body of POST /api/v1/pulls.
type PullsOrder struct {
	Images []string `json:"images"` // recalled ones with their digests; none: all of them
}

// Ordered returns a handler that executes the order in a request's body, and responds with the result.
func Ordered[O, D any](execute func(ctx context.Context, o O) (D, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var o O
		if err := read(r.Body, &o); err != nil {
			writeError(w, http.StatusBadRequest, err)
			return
		}
		doc, err := execute(r.Context(), o)
		respond(w, doc, err, http.StatusBadRequest)
	}
}

// maxOrder is enough for tens of thousands of images.
const maxOrder = 8 << 20

// read parses a JSON body with images.
func read(body io.Reader, doc any) error {
	err := decode(body, maxOrder, doc)
	if errors.As(err, new(*http.MaxBytesError)) {
		return fmt.Errorf("the body is larger than the limit of %d MiB: split the images among several requests", maxOrder>>20)
	}
	if err != nil {
		return fmt.Errorf(`the body must specify images, as in {"images": ["alpine:3"]} (%w)`, err)
	}
	return nil
}

// decode parses a JSON body of so many bytes at most. Unknown fields and further documents are errors.
func decode(body io.Reader, most int64, doc any) error {
	d := json.NewDecoder(http.MaxBytesReader(nil, io.NopCloser(body), most))
	d.DisallowUnknownFields()
	if err := d.Decode(doc); err != nil {
		return err
	}
	if _, err := d.Token(); errors.As(err, new(*http.MaxBytesError)) {
		return err
	} else if err != io.EOF {
		return errors.New("there is more than one JSON document in the body: send one")
	}
	return nil
}

// Warmer fetches images ahead of time, pins, unpins and purges them.
type Warmer interface {
	// Warm fetches the images of an order and calls tell for each event. It stops when ctx ends. It returns an error if
	// the order is not valid; tell is not called then.
	Warm(ctx context.Context, o WarmOrder, tell func(event any)) error
	// Unpin removes pins that were set by hand, or by rules of members that are gone. It returns the result for each
	// image, as JSON.
	Unpin(ctx context.Context, images []string) any
	// Purge removes images and returns what was removed, as JSON. It returns an error if the order is not valid.
	Purge(ctx context.Context, o PurgeOrder) (any, error)
}

// eventTimeout is the time in which the client must read an event. Otherwise, a stuck client would keep an order
// running.
const eventTimeout = time.Minute

// warm executes an order. It sends each event as one line of JSON when it happens. It stops when the client leaves.
func (h Handler) warm(w http.ResponseWriter, r *http.Request) {
	var o WarmOrder
	if err := read(r.Body, &o); err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	o.Cost = r.URL.Query().Get("cost") == "true"
	line := http.NewResponseController(w)
	_ = line.SetReadDeadline(time.Time{}) // later reads only detect that the client left
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	begun := false
	err := h.Warmer.Warm(ctx, o, func(event any) {
		if !begun {
			begun = true
			w.Header().Set("Content-Type", "application/x-ndjson")
		}
		_ = line.SetWriteDeadline(time.Now().Add(eventTimeout))
		if json.NewEncoder(w).Encode(event) != nil || line.Flush() != nil {
			cancel()
		}
	})
	if err != nil && !begun {
		writeError(w, http.StatusBadRequest, err)
	}
}
