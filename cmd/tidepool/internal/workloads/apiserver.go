package workloads

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/textfile"
)

// ServiceAccountDir is where a pod finds its token and the API server's CA certificate.
const ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// resources are listed in all namespaces. Workloads are, because they may have no pod at present. ReplicaSets and Jobs are not: most of
// them are history, and the others have pods.
var resources = []string{
	"api/v1/nodes", "api/v1/pods", "apis/apps/v1/deployments", "apis/apps/v1/statefulsets", "apis/apps/v1/daemonsets", "apis/batch/v1/cronjobs",
}

const (
	pageSize    = "500" // as kubectl's
	pageTimeout = 2 * time.Minute
)

// apiServer is that of the cluster in which this process runs.
type apiServer struct {
	url, tokenFile string
	client         *http.Client
}

// ReadCluster adds the objects of the cluster in whose pod this process runs. dir has the files of its service account.
func (v *Inventory) ReadCluster(ctx context.Context, dir string) error {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return errors.New("this is not a pod, because KUBERNETES_SERVICE_HOST is not set: pipe the JSON of kubectl get into -f - instead")
	}
	authorities, err := textfile.Authorities(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return fmt.Errorf("the pod needs the token of its service account: %w", err)
	}
	s := apiServer{"https://" + net.JoinHostPort(host, port), filepath.Join(dir, "token"), &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities}}, Timeout: pageTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	defer s.client.CloseIdleConnections()
	for _, resource := range resources {
		for page, isFirst := "", true; page != "" || isFirst; isFirst = false {
			if page, err = s.readPage(ctx, v, resource, page); err != nil {
				return fmt.Errorf("cannot list the %s of the cluster: %w", filepath.Base(resource), err)
			}
		}
	}
	return nil
}

func (s apiServer) readPage(ctx context.Context, into *Inventory, resource, page string) (next string, err error) {
	token, err := os.ReadFile(s.tokenFile) // the kubelet rotates it
	if err != nil {
		return "", err
	}
	query := url.Values{"limit": {pageSize}, "continue": {page}}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/"+resource+"?"+query.Encode(), nil)
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("Accept", "application/json")
	res, err := s.client.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		var status struct{ Message string }
		_ = json.NewDecoder(io.LimitReader(res.Body, 64<<10)).Decode(&status) // the code still tells
		return "", fmt.Errorf("%s: %s", res.Status, status.Message)
	}
	return into.readDocument(json.NewDecoder(res.Body))
}
