package doctor

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func TestRemedyFitsTheStepThatFailed(t *testing.T) {
	mute := func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		return client, nil
	}
	for step, c := range map[string]struct {
		endpoint string
		dial     origintest.DialFunc
		spoil    func(*origintest.Origin)
	}{
		stepDNS: {dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.DNSError{Name: "hub.test", Err: "i/o timeout", IsTimeout: true}
		}},
		stepConnection: {dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}},
		stepTLS:      {endpoint: "https://hub.test", dial: mute},
		stepResponse: {dial: mute},
		stepToken: {spoil: func(o *origintest.Origin) {
			o.RequireToken(origintest.TokenServer{})
			o.When(origintest.Token).Hang()
		}},
		stepBody: {spoil: func(o *origintest.Origin) {
			o.When(origintest.HEAD).Status(http.StatusMethodNotAllowed)
			o.When(origintest.Manifest).StallAt(10)
		}},
	} {
		t.Run(step, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var network origintest.Net
				registry := origintest.New()
				registry.PutImage("library/alpine", "latest", origintest.Spec{})
				origintest.ServeIn(t, &network, "hub.test:80", registry)
				if c.spoil != nil {
					c.spoil(registry)
					c.dial = network.DialContext
				}
				dial := func(ctx context.Context, network, addr string) (net.Conn, error) { // net/http lets a dial outlive its request
					ctx, cancel := context.WithCancel(ctx)
					defer context.AfterFunc(t.Context(), cancel)()
					conn, err := c.dial(ctx, network, addr)
					if err == nil {
						t.Cleanup(func() { _ = conn.Close() })
					}
					return conn, err
				}
				conf := upstream.Config{Name: "hub.test", Endpoints: []string{"http://hub.test"}, Proxy: http.ProxyURL(nil)}
				if c.endpoint != "" {
					conf.Endpoints[0] = c.endpoint
				}
				got := Examination{Dial: dial, Now: time.Now}.upstream(t.Context(), conf)
				isNamed := step == stepDNS || strings.Contains(got.Problem, step+" error")
				if got.Remedy != remedies[step] || !isNamed {
					t.Errorf("got %q with the remedy %q, want a %s error with %q", got.Problem, got.Remedy, step, remedies[step])
				}
			})
		})
	}
}
