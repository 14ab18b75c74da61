package config_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/hubtest"
)

// The first request that an upstream's proxy gets for a login is that to the cloud's API. Amazon's metadata service is asked before it.
func TestProxyOfCloudLogins(t *testing.T) {
	api, dir := deadAddress(t), t.TempDir()
	metadata := httptest.NewServer(hubtest.AWSKey{ID: "ASIAROLE", Secret: "secret"}.Container("pod"))
	defer metadata.Close()
	file := filepath.Join(dir, "google.json")
	const google = `{"type": "authorized_user", "client_id": "a", "client_secret": "b", "refresh_token": "c", "token_uri": "https://%s/token"}`
	if err := os.WriteFile(file, fmt.Appendf(nil, google, api), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"AWS_CONTAINER_CREDENTIALS_FULL_URI": metadata.URL, "AWS_CONTAINER_AUTHORIZATION_TOKEN": "pod", "AWS_ENDPOINT_URL_ECR": "https://" + api,
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_ACCESS_KEY_ID": "", "AWS_PROFILE": "", "AWS_WEB_IDENTITY_TOKEN_FILE": "",
		"AWS_CONFIG_FILE": dir + "/none", "AWS_SHARED_CREDENTIALS_FILE": dir + "/none", "GOOGLE_APPLICATION_CREDENTIALS": file,
	} {
		t.Setenv(name, value)
	}
	for _, login := range []string{"aws: {region: eu-west-1}", "google: {}",
		fmt.Sprintf("azure: {identity: secret, tenant: a, client: b, secret_file: %s, authority: 'https://%s/'}", file, api)} {
		ctx, cancel := context.WithCancelCause(t.Context())
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			cancel(fmt.Errorf("%s %s", r.Method, r.Host))
			w.WriteHeader(http.StatusForbidden)
		}))
		l, err := load(t, withProxy(proxy.URL)+"    credentials: [{endpoint: registry-1.docker.io, "+login+"}]", config.Inputs{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = l.RegistryConfigs()[0].Credentials[0].Make(ctx, "registry-1.docker.io")
		if asked := context.Cause(ctx); fmt.Sprint(asked) != "CONNECT "+api {
			t.Errorf("%s: the proxy was asked %v: %v", login, asked, err)
		}
		cancel(nil)
		proxy.Close()
	}
}
