package buckets

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/upstream/cloud"
)

// newBucket returns a bucket. Its login is that of the configuration that current returns.
func newBucket(b config.Bucket, transport *http.Transport, current func() config.Bucket, log *zap.Logger) (*bucket.Bucket, error) {
	transport.MaxIdleConnsPerHost = 64 // a push writes the parts of an image at the same time
	if b.CAFile != "" {
		authorities, err := textfile.Authorities(b.CAFile)
		if err != nil {
			return nil, config.Unusable(fmt.Errorf("bucket.ca_file: %w", err))
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: authorities}
	}
	endpoint, region := b.At()
	options := bucket.ClientOptions{
		Endpoint: endpoint, Region: region, Bucket: b.URL.Bucket, Style: string(b.Style), Transport: transport, StorageClass: b.StorageClass,
		KMSKey: b.KMSKey, Login: func(ctx context.Context) (bucket.Login, error) { return bucketLogin(ctx, current(), region) },
		Public: url.URL(b.PublicEndpoint),
	}
	if b.Google != nil {
		options.Google = googleToken
	}
	client, err := bucket.NewClient(options)
	if err != nil {
		return nil, config.Unusable(err)
	}
	prefix := b.URL.Prefix
	if prefix != "" {
		prefix += "/"
	}
	return bucket.New(bucket.Options{Objects: client, Prefix: prefix, Log: log.Named("bucket")}), nil
}

// secretFor is how long the file with the secret key is not read again.
const secretFor = time.Minute

func bucketLogin(ctx context.Context, b config.Bucket, region string) (bucket.Login, error) {
	if b.AWS != nil {
		key, until, err := cloud.AWS{Region: region, Profile: b.AWS.Profile}.AccessKey(ctx)
		return bucket.Login{AccessKey: key.ID, SecretKey: string(key.Secret), Session: string(key.Session), Until: until, Ends: key.Ends}, err
	}
	if b.AccessKey == "" {
		return bucket.Login{}, errors.New("the configuration has a different kind of credentials: restart the server")
	}
	secret, err := textfile.ReadSecret(b.SecretKeyFile)
	if err != nil {
		return bucket.Login{}, fmt.Errorf("secret_key_file: %w", err)
	}
	return bucket.Login{AccessKey: b.AccessKey, SecretKey: textfile.Secret(secret), Until: time.Now().Add(secretFor)}, nil
}

func googleToken(ctx context.Context) (string, time.Time, error) {
	made, err := cloud.Google(ctx, "")
	return string(made.Password), made.Until, err
}
