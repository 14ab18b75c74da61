package bucket

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Objects is what a bucket needs of an object storage. Client implements it for storages with the S3 protocol. Errors match one of
// the kinds below, or content.ErrNotFound.
type Objects interface {
	// Get reads n bytes of an object from off on; to its end if n is negative.
	Get(ctx context.Context, key string, off, n int64) (Object, error)
	// Stat returns an object without its content.
	Stat(ctx context.Context, key string) (Object, error)
	// Put writes an object, of which nothing can be read before it is whole.
	Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error
	// Delete deletes an object. It is no error if there is none.
	Delete(ctx context.Context, key string) error
	// List returns up to n objects whose keys begin with prefix and follow after, sorted by key, and whether there are more.
	List(ctx context.Context, prefix, after string, n int) (list []Object, more bool, err error)
	// DropUnfinished deletes what was sent of objects that never became whole, if their writing began before a time.
	DropUnfinished(ctx context.Context, prefix string, before time.Time) error
	// Sign returns a URL by which anybody can read an object for some time, without credentials.
	Sign(ctx context.Context, key string, valid time.Duration) (string, error)
}

// Object is an object of the storage.
type Object struct {
	Key   string
	ETag  string // changes with the content
	Size  int64  // of all of it
	Since time.Time
	Body  io.ReadCloser // only of Get
}

// Writing says how an object is written.
type Writing struct {
	SHA256 content.Digest // of the content, which the storage compares; zero: it is computed first
	Type   string         // the media type
	// Over is the ETag that the object must still have, and New means that there must be none. Else the error is errChanged. Some
	// storages ignore this.
	Over string
	New  bool

	Unquoted bool // Over is sent without quotes, as some storages want it
}

var (
	// errChanged means that the condition of a write is not met.
	errChanged = errors.New("the object was modified concurrently")
	// ErrRefused means that the storage does not accept the login, the bucket or the request. A retry does not help.
	ErrRefused = fmt.Errorf("access denied: %w", content.ErrUnavailable)
	// ErrSlowDown means that the storage wants fewer requests.
	ErrSlowDown = fmt.Errorf("too many requests: %w", content.ErrUnavailable)
)

// ClientOptions says where a bucket is and how it is used.
type ClientOptions struct {
	Endpoint  url.URL // of the storage, without the bucket
	Region    string
	Bucket    string
	Style     string // where requests name the bucket: "path", "host", or else as the storage is known to want it
	Transport http.RoundTripper
	Login     func(ctx context.Context) (Login, error)
	// Google returns an access token. With it, the storage is Google's, and Login is not used.
	Google       func(ctx context.Context) (token string, until time.Time, err error)
	Public       url.URL // how clients reach the storage, for Sign; zero: by Endpoint
	StorageClass string
	KMSKey       string // encrypts what is written; "": the bucket's own setting
}

// Login is an access key.
type Login struct {
	AccessKey, SecretKey, Session string
	Until                         time.Time // when to ask for the next one
	Ends                          time.Time // when this one is not valid any more; zero: it does not end
}

// Client is a bucket with the S3 protocol.
type Client struct {
	core    *minio.Core
	bucket  string
	single  int64 // the largest object that is written by one request
	options minio.PutObjectOptions
	google  bool
	keys    *keyring
	region  string
	public  address // where clients reach the bucket

	wantsMD5 atomic.Bool // the storage has refused a write without Content-MD5
}

// NewClient returns a client. It makes no request.
func NewClient(o ClientOptions) (*Client, error) {
	at := o.address(o.Endpoint)
	keys := newKeyring(o)
	// The library cannot stop waiting for credentials, so it gets a placeholder, and each request is signed again on its way out.
	placeholder := credentials.NewStaticV4("placeholder", "placeholder", "")
	next := http.RoundTripper(signed{behindProxy{o.Transport}, keys, at.host, o.Region})
	if o.Google != nil {
		placeholder = credentials.NewStatic("", "", "", credentials.SignatureAnonymous)
		next = google{behindProxy{o.Transport}, keys}
	}
	options := minio.Options{
		Creds: placeholder, Secure: o.Endpoint.Scheme == "https", Transport: watched{corrected{next}}, Region: o.Region,
		BucketLookup: minio.BucketLookupPath, MaxRetries: 1, // callers know how long they can wait
	}
	if at.inHost {
		options.BucketLookup = minio.BucketLookupDNS
	}
	core, err := minio.NewCore(o.Endpoint.Host, &options)
	if err != nil {
		return nil, fmt.Errorf("the bucket's endpoint %s: %w", o.Endpoint.Host, err)
	}
	core.SetS3EnableDualstack(false)
	// The storage gets the SHA-256 of the content in the signature. It would ignore that over http with the library's own hash.
	c := &Client{core: core, bucket: o.Bucket, single: maxSinglePut, google: o.Google != nil, keys: keys, region: o.Region, public: at,
		options: minio.PutObjectOptions{StorageClass: o.StorageClass, DisableContentSha256: true}}
	if o.Public.Host != "" {
		c.public = o.address(o.Public)
	}
	if o.KMSKey != "" {
		if c.options.ServerSideEncryption, err = encrypt.NewSSEKMS(o.KMSKey, nil); err != nil {
			return nil, fmt.Errorf("the bucket's encryption key: %w", err)
		}
	}
	return c, nil
}

// Get implements Objects.
func (c *Client) Get(ctx context.Context, key string, off, n int64) (Object, error) {
	var o minio.GetObjectOptions
	if off > 0 || n > 0 {
		last := int64(0) // to the end
		if n > 0 {
			last = off + n - 1
		}
		if err := o.SetRange(off, last); err != nil {
			return Object{}, err
		}
	}
	body, info, header, err := c.core.GetObject(ctx, c.bucket, key, o)
	if err != nil {
		return Object{}, c.failed(ctx, "read", key, err)
	}
	size, from := info.Size, int64(0)
	if text := header.Get("Content-Range"); text != "" {
		if _, err := fmt.Sscanf(text, "bytes %d-%d/%d", &from, new(int64), &size); err != nil || from != off {
			return Object{}, errors.Join(fmt.Errorf("read %s: the range is %q: %w", key, text, content.ErrUnavailable), body.Close())
		}
	}
	return Object{Key: key, ETag: info.ETag, Size: size, Since: info.LastModified, Body: body}, nil
}

// Stat implements Objects.
func (c *Client) Stat(ctx context.Context, key string) (Object, error) {
	info, err := c.core.StatObject(ctx, c.bucket, key, minio.StatObjectOptions{})
	if answer, _ := errors.AsType[minio.ErrorResponse](err); answer.StatusCode == http.StatusNotFound && answer.Code == "" {
		o, err := c.Get(ctx, key, 0, -1) // only a body tells the store's 404 from a proxy's
		if err == nil {
			err = o.Body.Close()
			o.Body = nil
		}
		return o, err
	}
	return Object{Key: key, ETag: info.ETag, Size: info.Size, Since: info.LastModified}, c.failed(ctx, "find", key, err)
}

// Delete implements Objects.
func (c *Client) Delete(ctx context.Context, key string) error {
	return unlessMissing(c.failed(ctx, "delete", key, c.core.RemoveObject(ctx, c.bucket, key, minio.RemoveObjectOptions{})))
}

// Put implements Objects.
func (c *Client) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	o := c.options
	o.ContentType = how.Type
	if how.New {
		o.SetMatchETagExcept("*")
	} else if how.Over != "" {
		o.SetMatchETag(how.Over)
	}
	if how.Over != "" && how.Unquoted {
		ctx = context.WithValue(ctx, unquotedKey{}, true)
	}
	if size > c.single {
		return c.putParts(ctx, key, body, size, o)
	}
	return c.send(ctx, key, io.NewSectionReader(body, 0, size), how.SHA256, func(ctx context.Context, body io.Reader, md5, sha256 string) error {
		_, err := c.core.PutObject(ctx, c.bucket, key, body, size, md5, sha256, o)
		return err
	})
}

// send makes a request with a body and its checksums. d is the body's digest, if that is known. Buckets that lock their objects want an
// MD5. Others get none, because it takes as long as the upload.
func (c *Client) send(ctx context.Context, key string, body *io.SectionReader, d content.Digest,
	request func(ctx context.Context, body io.Reader, md5, sha256 string) error) error {
	sha, md := d.Hex(), ""
	if d.Algorithm() != "sha256" {
		sum, err := sumOf(body, sha256.New())
		if err != nil {
			return err
		}
		sha = hex.EncodeToString(sum)
	}
	if c.wantsMD5.Load() {
		sum, err := sumOf(body, md5.New())
		if err != nil {
			return err
		}
		md = base64.StdEncoding.EncodeToString(sum)
	}
	err := request(ctx, io.NewSectionReader(body, 0, body.Size()), md, sha)
	if md == "" && strings.Contains(strings.ToLower(minio.ToErrorResponse(err).Message), "content-md5") {
		c.wantsMD5.Store(true)
		return c.send(ctx, key, body, d, request)
	}
	return c.failed(ctx, "write", key, err)
}

func sumOf(body *io.SectionReader, h hash.Hash) ([]byte, error) {
	if _, err := io.Copy(h, io.NewSectionReader(body, 0, body.Size())); err != nil {
		return nil, fmt.Errorf("read the data to upload to the bucket: %w", err)
	}
	return h.Sum(nil), nil
}

// maxMessage is how much of a storage's message is shown.
const maxMessage = 300

// failed returns an error of one of the kinds that Objects has.
func (c *Client) failed(ctx context.Context, what, key string, err error) error {
	if err == nil {
		return nil
	}
	answer, answered := errors.AsType[minio.ErrorResponse](err)
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	} else if answered {
		text := answer.Error()
		if answer.Message == "" && answer.Code != "" {
			text = answer.Code
		}
		err = errors.New(content.OneLine(text[:min(len(text), maxMessage)]))
	} else if request, ok := errors.AsType[*url.Error](err); ok {
		err = request.Err // the key says what the URL does
	}
	return fmt.Errorf("%s %s in the bucket %s: %w: %w", what, key, c.bucket, err, kindOf(answer))
}

// kindOf returns what a storage's refusal means. Only two codes say that something is missing: storages also answer 404 for a bucket or an
// access key that they do not know.
func kindOf(answer minio.ErrorResponse) error {
	switch status, code := answer.StatusCode, answer.Code; {
	case code == minio.NoSuchKey, code == minio.NoSuchUpload:
		return content.ErrNotFound
	case status == http.StatusPreconditionFailed, status == http.StatusConflict:
		return errChanged
	case status == http.StatusTooManyRequests, strings.HasPrefix(code, "SlowDown"):
		return ErrSlowDown
	case status == http.StatusRequestTimeout, code == "RequestTimeout", status == http.StatusNotFound && code == "":
		return content.ErrUnavailable
	case status == http.StatusNotImplemented, status >= 400 && status < 500:
		return ErrRefused
	}
	return content.ErrUnavailable
}
