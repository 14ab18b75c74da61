package rig

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// AcceptOCI is the Accept header of a client that pulls OCI images.
const AcceptOCI = content.TypeImage + ", " + content.TypeIndex

// Client sends requests to one server. Only URL is required.
type Client struct {
	URL       string         // without a trailing slash
	Header    http.Header    // sent with every request
	Transport http.Transport // set MaxIdleConnsPerHost for more than two concurrent requests
	Timeout   time.Duration  // for each request; 0 means none

	SkipDigests bool // pulls check only sizes, so that hashing does not count towards the server's time
}

// Request is a request and what to do with its response.
type Request struct {
	Method      string // GET by default
	Path        string // relative to the client's URL, or an absolute URL
	Body        io.Reader
	ContentType string
	WantStatus  int       // 200 by default; any other status is an error
	CopyTo      io.Writer // receives the response body, which is discarded by default
}

// Response is a response whose body has been read.
type Response struct {
	*http.Response
	Size            int64
	FirstByte, Took time.Duration // until the header and the end of the body arrived
}

var buffers = sync.Pool{New: func() any { return new([256 << 10]byte) }}

// Do sends a request and reads the whole response.
func (c *Client) Do(ctx context.Context, r Request) (res Response, err error) {
	url := r.Path
	if strings.HasPrefix(url, "/") {
		url = c.URL + url
	}
	req, err := http.NewRequestWithContext(ctx, r.Method, url, r.Body)
	if err != nil {
		return res, err
	}
	maps.Copy(req.Header, c.Header)
	if r.ContentType != "" {
		req.Header.Set("Content-Type", r.ContentType)
	}
	client := http.Client{Transport: &c.Transport, Timeout: c.Timeout}
	began := time.Now()
	if res.Response, err = client.Do(req); err != nil {
		return res, err
	}
	defer res.Body.Close()
	res.FirstByte = time.Since(began)
	if want := cmp.Or(r.WantStatus, http.StatusOK); res.StatusCode != want {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 1000)) // the status alone is explanation enough
		return res, fmt.Errorf("%s %s: %s, want %d: %s", req.Method, url, res.Status, want, text)
	}
	buffer := buffers.Get().(*[256 << 10]byte)
	defer buffers.Put(buffer)
	// The struct hides io.Discard's ReadFrom, whose small buffer would limit the measured rate.
	res.Size, err = io.CopyBuffer(struct{ io.Writer }{cmp.Or(r.CopyTo, io.Discard)}, res.Body, buffer[:])
	res.Took = time.Since(began)
	if err != nil {
		return res, fmt.Errorf("%s %s: after %d bytes: %w", req.Method, url, res.Size, err)
	}
	return res, nil
}

// Get requests a path and discards the body.
func (c *Client) Get(ctx context.Context, path string) (Response, error) {
	return c.Do(ctx, Request{Path: path})
}

// Read requests a path and returns the body.
func (c *Client) Read(ctx context.Context, path string) ([]byte, error) {
	var body bytes.Buffer
	_, err := c.Do(ctx, Request{Path: path, CopyTo: &body})
	return body.Bytes(), err
}

// Verify requests a path and checks the body against a digest.
func (c *Client) Verify(ctx context.Context, path string, want content.Digest) (Response, error) {
	hash := want.Hash()
	res, err := c.Do(ctx, Request{Path: path, CopyTo: hash})
	if err == nil && !want.Matches(hash) {
		err = fmt.Errorf("GET %s: got %d bytes with the digest %x, want %s", path, res.Size, hash.Sum(nil), want)
	}
	return res, err
}

// Send sends a request without a body and checks the status.
func (c *Client) Send(ctx context.Context, method, path string, wantStatus int) error {
	_, err := c.Do(ctx, Request{Method: method, Path: path, WantStatus: wantStatus})
	return err
}
