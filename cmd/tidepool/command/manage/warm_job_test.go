package manage

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

func TestListJobAcceptsTheCertificateThatNodesUse(t *testing.T) {
	members := httptest.NewUnstartedServer(http.NotFoundHandler()) // its certificate is for example.com and 127.0.0.1
	members.Config.ErrorLog = log.New(io.Discard, "", 0)
	members.StartTLS()
	defer members.Close()
	roots := x509.NewCertPool()
	roots.AddCert(members.Certificate())
	for _, x := range []struct {
		job   chartJob
		roots *x509.CertPool
		works bool
	}{
		{chartJob{addresses: []string{"10.0.1.1:5000", "example.com:5000"}}, roots, true},
		{chartJob{clusterIP: "127.0.0.1"}, roots, true},
		{chartJob{addresses: []string{"other.test:5000"}}, roots, false},
		{chartJob{addresses: []string{"example.com:5000"}}, x509.NewCertPool(), false},
	} {
		server := cli.AdminAt(members.URL)
		server.HTTP.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: x.roots, ServerName: "tidepool.tidepool.svc"}
		_, _, err := server.Ask(t.Context(), http.MethodPut, "/", nil)
		if x.job.trustNodesName(server, err) {
			_, _, err = server.Ask(t.Context(), http.MethodPut, "/", nil)
		}
		err = explainCertificate(server, err)
		if (err == nil) != x.works || err != nil && !strings.Contains(err.Error(), "imageList.server") {
			t.Errorf("%+v: got %v, want success (%t) or else advice about imageList.server", x.job, err, x.works)
		}
	}
}
