package manage

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/workloads"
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

func TestListJobIsRepeatedIfAnEarlierMemberDropsTheNodes(t *testing.T) {
	for release, respond := range map[string]http.HandlerFunc{
		"1.0.0": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		"1.1.0": func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "first_images") {
				http.Error(w, `{"schema": 1, "error": "json: unknown field"}`, http.StatusBadRequest)
				return
			}
			fmt.Fprint(w, `{"schema": 1}`)
		},
	} {
		member := httptest.NewServer(respond)
		defer member.Close()
		c := workloads.Cluster{Nodes: []workloads.Node{{Name: "a", FirstImages: []string{"pause:3"}}}}
		for _, isJob := range []bool{false, true} {
			if err := sendNodes(t.Context(), cli.AdminAt(member.URL), "/list", c, inuse.ListReplaced{}, isJob); (err != nil) != isJob {
				t.Errorf("%s, in the chart's job (%t): got %v, want an error only in the job", release, isJob, err)
			}
		}
	}
}
