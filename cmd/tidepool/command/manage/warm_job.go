package manage

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// The chart describes its list job in environment variables, because an older image would reject unknown flags.
const (
	serviceVariable      = "POD_SERVICE"       // the members', as NAMESPACE/NAME
	nodesAddressVariable = "POD_NODES_ADDRESS" // containerd.address
)

// chartJob is what the chart's list job knows about the members.
type chartJob struct {
	addresses []string // at which new nodes can reach them, as HOST:PORT
	clusterIP string
}

// readChartJob returns nil unless this process is that job. account is the directory of its service account.
func readChartJob(ctx context.Context, account string) (*chartJob, error) {
	name := os.Getenv(serviceVariable)
	if name == "" || account == "" {
		return nil, nil
	}
	service, err := workloads.ReadService(ctx, account, name)
	job := &chartJob{addresses: service.LoadBalancer, clusterIP: service.ClusterIP}
	if address := os.Getenv(nodesAddressVariable); address != "" {
		job.addresses = append(job.addresses, address)
	}
	return job, err
}

// trustNodesName reports whether a request has failed only because the certificate is for an address that nodes use, and not for the name
// of the Service. From then on, the client verifies the certificate against that address.
func (j *chartJob) trustNodesName(server *cli.AdminClient, failure error) bool {
	mismatch, isMismatch := errors.AsType[x509.HostnameError](failure)
	transport, ok := server.HTTP.Transport.(*http.Transport)
	if !isMismatch || !ok {
		return false
	}
	hosts := []string{j.clusterIP}
	for _, address := range j.addresses {
		hosts = append(hosts, (&url.URL{Host: address}).Hostname())
	}
	for _, host := range hosts {
		if mismatch.Certificate.VerifyHostname(host) != nil {
			continue
		}
		if transport.TLSClientConfig == nil {
			transport.TLSClientConfig = &tls.Config{}
		}
		transport.TLSClientConfig.ServerName = host
		return true
	}
	return false
}

// explainCertificate replaces the advice of a certificate error with the chart's values that help.
func explainCertificate(server *cli.AdminClient, err error) error {
	if failure, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("cannot verify the certificate of %s: %w; in the chart, set imageList.server to a URL that it covers, and tls.caKey "+
			"if its CA is private", server.URL, failure.Err)
	}
	return err
}
