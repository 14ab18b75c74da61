package cloud

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ecr"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// The region and the API follow from the registry's host, or else from its name or the configuration.
func TestAPI(t *testing.T) {
	for _, c := range []struct {
		host string
		a    AWS
		want string
	}{
		{"123456789012.dkr.ecr.eu-west-1.amazonaws.com", AWS{}, "api.ecr.eu-west-1.amazonaws.com"},
		{"123456789012.dkr.ecr.cn-north-1.amazonaws.com.cn", AWS{}, "api.ecr.cn-north-1.amazonaws.com.cn"},
		{"123456789012.dkr.ecr-fips.us-east-1.amazonaws.com", AWS{}, "api.ecr-fips.us-east-1.amazonaws.com"},
		{"123456789012.dkr-ecr.eu-west-1.on.aws", AWS{}, "ecr.eu-west-1.api.aws"},
		{"123456789012.dkr-ecr-fips.us-east-1.on.aws", AWS{}, "ecr-fips.us-east-1.api.aws"},
		{"123456789012.dkr-ecr.cn-north-1.on.amazonwebservices.com.cn", AWS{}, "ecr.cn-north-1.api.amazonwebservices.com.cn"},
		{"ecr.corp", AWS{Registry: "123456789012.dkr.ecr.ap-south-1.amazonaws.com"}, "api.ecr.ap-south-1.amazonaws.com"},
		{"ecr.corp", AWS{Region: "eu-west-3"}, "api.ecr.eu-west-3.amazonaws.com"},
		{"ecr.corp", AWS{}, ""}, // the AWS configuration may know
		{"123456789012.dkr.ecr.eusc-de-east-1.amazonaws.eu", AWS{}, "api.ecr.eusc-de-east-1.amazonaws.eu"},
		// A stranger's host must not receive a signed request.
		{"123456789012.dkr.ecr.eu-west-1.example.test", AWS{}, "api.ecr.eu-west-1.amazonaws.com"},
		{"x.123456789012.dkr.ecr.eu-west-1.amazonaws.com", AWS{}, ""},
	} {
		var got string
		record := smithyhttp.ClientDoFunc(func(r *http.Request) (*http.Response, error) {
			got = r.URL.Host
			return nil, errors.New("not sent")
		})
		key := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) { return aws.Credentials{AccessKeyID: "a"}, nil })
		region, endpoint := c.a.api(c.host)
		client := ecr.New(ecr.Options{Region: region, HTTPClient: record, Credentials: key, Retryer: aws.NopRetryer{}}, endpoint)
		if _, err := client.GetAuthorizationToken(t.Context(), nil); got != c.want {
			t.Errorf("%s, %+v: got %q, want %q: %v", c.host, c.a, got, c.want, err)
		}
	}
}

func TestErrorsSayWhyAndNoSecret(t *testing.T) {
	rejected := &smithy.GenericAPIError{Code: "InvalidSignatureException", Message: "no match for s3cr3t.\n\nx-amz-security-token:s3cr3t"}
	azure := errors.New("POST https://x\n--------\n{\n  \"error_description\": \"AADSTS7000215: Invalid secret s3cr3t.\\r\\nTrace ID: 1\"\n}")
	for got, want := range map[string]string{
		refusal(rejected, "", "s3cr3t").Error():                                           "InvalidSignatureException: no match for ***.",
		harmless(errors.New("parse failed of process output: {s3cr3t, error: x")).Error(): "parse failed of ",
		oneCause(azure, "s3cr3t"):                                                         "AADSTS7000215: Invalid secret ***.",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// mockAWS serves an API on loopback, and keeps the SDK from this host's own configuration.
func mockAWS(t *testing.T, api http.HandlerFunc) (url string) {
	s := httptest.NewServer(api)
	t.Cleanup(s.Close)
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(t.TempDir(), "none"))
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s3cr3t")
	return s.URL
}

const privateRegistry = "123456789012.dkr.ecr.eu-west-1.amazonaws.com"

func TestExplicitEndpointURLWins(t *testing.T) {
	for _, c := range []struct{ name, host, variable string }{
		{"all services", privateRegistry, "AWS_ENDPOINT_URL"},
		{"only ECR", "123456789012.dkr-ecr-fips.us-east-1.on.aws", "AWS_ENDPOINT_URL_ECR"},
		{"only ECR Public", public, "AWS_ENDPOINT_URL_ECR_PUBLIC"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv(c.variable, mockAWS(t, func(w http.ResponseWriter, _ *http.Request) {
				const token = `{"authorizationToken": "QVdTOnBhc3N3b3Jk"}`
				if c.host == public {
					_, _ = w.Write([]byte(`{"authorizationData": ` + token + `}`))
				} else {
					_, _ = w.Write([]byte(`{"authorizationData": [` + token + `]}`))
				}
			}))
			t.Setenv("AWS_USE_FIPS_ENDPOINT", "true")
			t.Setenv("AWS_USE_DUALSTACK_ENDPOINT", "true")
			if made, err := (AWS{}).Make(t.Context(), c.host); err != nil || made.Username != "AWS" {
				t.Errorf("got %q, %v", made.Username, err)
			}
		})
	}
}

func TestErrorWithoutAnExceptionHasHostAndStatus(t *testing.T) {
	for body, want := range map[string]string{
		"":                     "HOST responded with 503 Service Unavailable",
		"<html>gateway</html>": "HOST responded with 503 Service Unavailable",
		`{"__type": "ServerException", "message": "busy"}`: "ServerException: busy",
	} {
		url := mockAWS(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(body))
		})
		t.Setenv("AWS_ENDPOINT_URL", url)
		want = strings.Replace(want, "HOST", strings.TrimPrefix(url, "http://"), 1)
		if _, err := (AWS{}).Make(t.Context(), privateRegistry); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", body, err, want)
		}
	}
}
