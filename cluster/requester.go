package cluster

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// headRequester has a content.Requester in JSON, so that the owner charges the client and not the member.
const headRequester = "Tidepool-Requester"

// headProbing marks a dry run, of which the owner records nothing either.
const headProbing = "Tidepool-Probing"

// maxRequesterText keeps a client's texts within the size of a member's request header, even if each byte needs an escape.
const maxRequesterText = 256

// writeRequester adds the requester in ctx to a request for another member.
func writeRequester(ctx context.Context, h http.Header) {
	if content.RequestOf(ctx, content.Ref{}).DryRun != 0 {
		h.Set(headProbing, "1")
	}
	r := content.RequesterOf(ctx)
	if r == (content.Requester{}) {
		return
	}
	for _, text := range []*string{&r.Who, &r.User, &r.Agent} {
		*text = content.OneLine((*text)[:min(len(*text), maxRequesterText)])
	}
	text, _ := json.Marshal(r) // it has only texts and numbers
	h.Set(headRequester, string(text))
}

// withRequester returns ctx with the requester that another member has sent.
func withRequester(ctx context.Context, h http.Header) context.Context {
	if h.Get(headProbing) != "" {
		ctx = content.WithDryRun(ctx, content.Probing, "")
	}
	var r content.Requester
	if text := h.Get(headRequester); text == "" || json.Unmarshal([]byte(text), &r) != nil {
		return ctx
	}
	return content.WithRequester(ctx, &r)
}
