// Package restore is the commands' side of backups: it reads a server's content for a complete backup, and puts a backup back without
// taking anything away. Package feature/backup is the server's side.
package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// Admin is the admin listener of a server.
type Admin struct {
	URL    string
	Token  string
	Client *http.Client
}

const maxReason = 4 << 10

// do returns a response with the status 200.
func (a *Admin) do(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, a.URL+path, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	if a.Token != "" {
		req.Header.Set("Authorization", "Bearer "+a.Token)
	}
	res, err := a.Client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", err, content.ErrUnavailable)
	}
	if res.StatusCode == http.StatusOK {
		return res, nil
	}
	defer res.Body.Close()
	var doc struct{ Error string }
	_ = json.NewDecoder(io.LimitReader(res.Body, maxReason)).Decode(&doc) // otherwise the status is left
	reason := content.OneLine(cmp.Or(doc.Error, res.Status))
	if res.StatusCode == http.StatusForbidden && a.Token == "" {
		reason += "; pass a token that has the permission with --token-file"
	}
	return nil, &refusal{res.StatusCode, reason}
}

type refusal struct {
	status int
	reason string
}

func (r *refusal) Error() string { return r.reason }

func (r *refusal) Unwrap() error {
	switch r.status {
	case http.StatusNotFound:
		return content.ErrNotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		return content.ErrDenied
	}
	return content.ErrUnavailable
}

// Resolve implements content.Source.
func (a *Admin) Resolve(ctx context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	answer, err := a.read(ctx, http.MethodHead, ref, 0)
	if err != nil {
		return answer, err
	}
	return content.Answer{Desc: answer.Desc}, answer.Body.Close()
}

// Open implements content.Source.
func (a *Admin) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return a.read(ctx, http.MethodGet, ref, want.Off)
}

// read finds no tags and no referrers, because the catalog lists each of them as an image of its own.
func (a *Admin) read(ctx context.Context, method string, ref content.Ref, offset int64) (content.Answer, error) {
	if ref.Mutable() {
		return content.Answer{}, content.ErrNotFound
	}
	res, err := a.do(ctx, method, backup.ContentURL(ref, offset), nil)
	if err != nil {
		return content.Answer{}, fmt.Errorf("%s: %w", ref, err)
	}
	desc := content.Desc{MediaType: res.Header.Get(backup.MediaTypeHeader), Digest: ref.Digest, Size: offset + res.ContentLength}
	return content.Answer{Desc: desc, Off: offset, Body: res.Body}, nil
}

// Close closes the idle connections.
func (a *Admin) Close() error {
	a.Client.CloseIdleConnections()
	return nil
}

const chunkSize, maxAnswer = 256 << 10, 64 << 20

// restore sends an order, followed by some content.
func (a *Admin) restore(ctx context.Context, o backup.Order, parts ...io.Reader) (doc backup.Restored, err error) {
	body, w := io.Pipe()
	defer body.Close()
	go func() { w.CloseWithError(writeOrder(w, o, io.MultiReader(parts...))) }()
	res, err := a.do(ctx, http.MethodPost, backup.RestorePath, body)
	if err != nil {
		return doc, err
	}
	defer res.Body.Close()
	err = json.NewDecoder(io.LimitReader(res.Body, maxAnswer)).Decode(&doc)
	return doc, err
}

// writeOrder returns io.EOF after the last chunk.
func writeOrder(w io.Writer, o backup.Order, parts io.Reader) error {
	values := json.NewEncoder(w)
	err := values.Encode(o)
	for chunk := make([]byte, chunkSize); err == nil; {
		var n int
		if n, err = parts.Read(chunk); n > 0 {
			err = cmp.Or(values.Encode(chunk[:n]), err)
		}
	}
	return err
}
