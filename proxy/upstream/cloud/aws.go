package cloud

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/ecr"
	"github.com/aws/aws-sdk-go-v2/service/ecr/types"
	"github.com/aws/aws-sdk-go-v2/service/ecrpublic"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// AWS makes logins for Amazon's registries with the SDK's default chain: the AWS_ variables, a profile of the shared
// files, a web identity, or the role of a container or an instance. The zero value works for the registries' own hosts.
type AWS struct {
	Registry string // its name, which tells the region where the endpoint's host does not
	Region   string // empty: as the host, the name or the AWS configuration has it
	Profile  string // of the shared configuration files, with the role that it assumes; empty: the usual one
}

// public and publicDual are the names of the public registry, publicRegion the region of its API.
const public, publicDual, publicRegion = "public.ecr.aws", "ecr-public.aws.com", "us-east-1"

// privateHost matches a private registry's host: whether it is dual-stack, whether it is FIPS, and its region.
var privateHost = regexp.MustCompile(`^\d{12}\.dkr([.-])ecr(-fips)?\.([a-z0-9-]+)\.[a-z0-9.-]+$`)

// Make requests an authorization token, which is valid for twelve hours. It is an upstream.Maker.
func (a AWS) Make(ctx context.Context, host string) (upstream.Made, error) {
	isPublic := host == public || host == publicDual || a.Registry == public
	region, endpoint := a.api(host)
	if isPublic {
		region = publicRegion
	}
	cfg, err := a.load(ctx, region)
	if err != nil {
		return upstream.Made{}, err
	}
	if cfg.Region == "" {
		return upstream.Made{}, fmt.Errorf("the AWS region of %s is not known; set region under aws", host)
	}
	who, err := retrieve(ctx, cfg)
	if err != nil {
		return upstream.Made{}, err
	}
	cfg.Retryer = func() aws.Retryer { return aws.NopRetryer{} } // the caller has its own backoff
	var token types.AuthorizationData
	if isPublic {
		var out *ecrpublic.GetAuthorizationTokenOutput
		// AWS_USE_FIPS_ENDPOINT is meant for the private registries.
		client := ecrpublic.NewFromConfig(cfg, func(o *ecrpublic.Options) {
			o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled
			if o.BaseEndpoint != nil {
				o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
			}
		})
		if out, err = client.GetAuthorizationToken(ctx, nil); err == nil && out.AuthorizationData != nil {
			token.AuthorizationToken, token.ExpiresAt = out.AuthorizationData.AuthorizationToken, out.AuthorizationData.ExpiresAt
		}
	} else {
		var out *ecr.GetAuthorizationTokenOutput
		if out, err = ecr.NewFromConfig(cfg, endpoint, preferURL).GetAuthorizationToken(ctx, nil); err == nil && len(out.AuthorizationData) > 0 {
			token = out.AuthorizationData[0]
		}
	}
	if err != nil {
		return upstream.Made{}, fmt.Errorf("ECR in %s returned no credentials: %w", cfg.Region, refusal(err, who.SecretAccessKey, who.SessionToken))
	}
	text, err := base64.StdEncoding.DecodeString(aws.ToString(token.AuthorizationToken))
	username, password, _ := strings.Cut(string(text), ":")
	if err != nil || password == "" {
		return upstream.Made{}, fmt.Errorf("ECR in %s returned no credentials: the response contains no token", cfg.Region)
	}
	return upstream.Made{Username: username, Password: upstream.Secret(password), Until: aws.ToTime(token.ExpiresAt)}, nil
}

// api returns the region of the private registry on a host, if that is known, and selects an API endpoint of the same kind as the host.
func (a AWS) api(host string) (region string, endpoint func(*ecr.Options)) {
	at := privateHost.FindStringSubmatch(host)
	if at == nil {
		at = privateHost.FindStringSubmatch(a.Registry)
	}
	if at == nil {
		return a.Region, func(*ecr.Options) {}
	}
	return cmp.Or(a.Region, at[3]), func(o *ecr.Options) {
		if at[1] == "-" {
			o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
		}
		if at[2] != "" {
			o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
		}
	}
}

// preferURL lets an explicit endpoint URL win. The SDK rejects one in combination with FIPS or dual-stack.
func preferURL(o *ecr.Options) {
	if o.BaseEndpoint != nil {
		o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateDisabled
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateDisabled
	}
}

func (a AWS) load(ctx context.Context, region string) (aws.Config, error) {
	client := awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.DisableKeepAlives = true
		configure(ctx, t)
	})
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(region), config.WithSharedConfigProfile(a.Profile), config.WithHTTPClient(client))
	if err != nil {
		return cfg, fmt.Errorf("the AWS configuration cannot be used: %w", harmless(err))
	}
	return cfg, nil
}

func retrieve(ctx context.Context, cfg aws.Config) (aws.Credentials, error) {
	who, err := cfg.Credentials.Retrieve(ctx)
	if err != nil {
		return who, fmt.Errorf("AWS credentials not found: %w", harmless(err))
	}
	return who, nil
}

// AccessKey is a login for the services of AWS themselves.
type AccessKey struct {
	ID              string
	Secret, Session upstream.Secret
	Ends            time.Time // zero: it does not end
}

// keyFor is how long an access key without an end is used before the chain is asked again.
const keyFor = 5 * time.Minute

// AccessKey returns the current access key, and when to ask for the next one.
func (a AWS) AccessKey(ctx context.Context) (AccessKey, time.Time, error) {
	cfg, err := a.load(ctx, a.Region)
	if err != nil {
		return AccessKey{}, time.Time{}, err
	}
	who, err := retrieve(ctx, cfg)
	until := time.Now().Add(keyFor)
	key := AccessKey{ID: who.AccessKeyID, Secret: upstream.Secret(who.SecretAccessKey), Session: upstream.Secret(who.SessionToken)}
	if who.CanExpire {
		key.Ends = who.Expires
	}
	if who.CanExpire && who.Expires.Before(until) {
		until = who.Expires
	}
	return key, until, err
}

// harmless removes from err what a credential program printed, because that may be credentials.
func harmless(err error) error {
	text, _, _ := strings.Cut(err.Error(), "process output:")
	return errors.New(text)
}

// refusal reduces an API's error to the name of the exception and the first line of its message. Further lines may repeat the request
// with the session's token. An error response without an exception, such as a gateway's, is reduced to its host and status.
func refusal(err error, secrets ...string) error {
	api, ok := errors.AsType[smithy.APIError](err)
	res, hasResponse := errors.AsType[*smithyhttp.ResponseError](err)
	if hasResponse && res.HTTPStatusCode() >= http.StatusMultipleChoices && (!ok || api.ErrorCode() == "UnknownError") {
		return fmt.Errorf("%s responded with %s", res.Response.Request.URL.Host, res.Response.Status)
	}
	if !ok {
		return err
	}
	message, _, _ := strings.Cut(api.ErrorMessage(), "\n")
	for _, secret := range secrets {
		if secret != "" {
			message = strings.ReplaceAll(message, secret, "***")
		}
	}
	return errors.New(api.ErrorCode() + ": " + message)
}
