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
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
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
	patience    = 2 * time.Minute // with an API server that is overloaded or restarting
	maxListings = 4               // of one resource, if its pages keep expiring
)

var backoff = retry.Backoff{First: 500 * time.Millisecond, Longest: 15 * time.Second}

// apiServer is that of the cluster in which this process runs.
type apiServer struct {
	url, tokenFile string
	client         *http.Client
}

// connect returns the API server of this pod. dir has the files of its service account.
func connect(dir string) (*apiServer, error) {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	port := os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("this is not a pod, because KUBERNETES_SERVICE_HOST is not set: pipe the JSON of kubectl get into -f - instead")
	}
	authorities, err := textfile.Authorities(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, fmt.Errorf("the pod needs the token of its service account: %w", err)
	}
	return &apiServer{"https://" + net.JoinHostPort(host, port), filepath.Join(dir, "token"), &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities}}, Timeout: pageTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// ReadCluster adds the objects of the cluster in whose pod this process runs. dir has the files of its service account.
func (v *Inventory) ReadCluster(ctx context.Context, dir string) error {
	s, err := connect(dir)
	if err != nil {
		return err
	}
	defer s.client.CloseIdleConnections()
	for _, resource := range resources {
		if err := s.list(ctx, v, resource); err != nil {
			return fmt.Errorf("cannot list the %s of the cluster: %w", filepath.Base(resource), err)
		}
	}
	return nil
}

// list reads all pages of a resource. If etcd compacts the snapshot meanwhile, it starts over; adding an object twice changes nothing.
func (s *apiServer) list(ctx context.Context, into *Inventory, resource string) error {
	page := ""
	for listings := 1; ; {
		next := ""
		err := s.get(ctx, resource+"?"+url.Values{"limit": {pageSize}, "continue": {page}}.Encode(), func(d *json.Decoder) (err error) {
			next, err = into.readDocument(d)
			return err
		})
		if status, ok := errors.AsType[*statusError](err); ok && status.code == http.StatusGone && listings < maxListings {
			listings++
			page = ""
			continue
		}
		if page = next; err != nil || page == "" {
			return err
		}
	}
}

// Placement returns the chart's checksum of the nodes that a DaemonSet, given as NAMESPACE/NAME, selects. It is empty if the DaemonSet is
// being deleted.
func Placement(ctx context.Context, dir, daemonSet string) (string, error) {
	var found struct {
		Metadata struct {
			DeletionTimestamp string
			Annotations       map[string]string
		}
	}
	if err := readObject(ctx, dir, "apis/apps/v1", "daemonsets", daemonSet, &found); err != nil || found.Metadata.DeletionTimestamp != "" {
		return "", err
	}
	return found.Metadata.Annotations["tidepool/placement"], nil
}

// statusError is a response other than 200.
type statusError struct {
	code       int
	message    string
	retryAfter time.Duration
}

func (e *statusError) Error() string { return e.message }

// get passes the body of a successful response to read. It retries while the API server is overloaded or restarting.
func (s *apiServer) get(ctx context.Context, path string, read func(*json.Decoder) error) (err error) {
	for range backoff.TriesFor(ctx, patience) {
		var isTemporary bool
		if isTemporary, err = s.getOnce(ctx, path, read); !isTemporary {
			break
		}
		if status, ok := errors.AsType[*statusError](err); ok && system.Sleep(ctx, min(status.retryAfter, patience)) != nil {
			break
		}
	}
	return err
}

func (s *apiServer) getOnce(ctx context.Context, path string, read func(*json.Decoder) error) (isTemporary bool, err error) {
	token, err := textfile.ReadSecret(s.tokenFile) // the kubelet rotates it
	if err != nil {
		return false, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/"+path, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	req.Header.Set("Accept", "application/json")
	res, err := s.client.Do(req)
	if err != nil {
		return !errors.As(err, new(*tls.CertificateVerificationError)), err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		err = read(json.NewDecoder(res.Body))
		if _, lost := io.Copy(io.Discard, res.Body); err != nil && lost != nil { // the connection failed, rather than the document
			return true, lost
		}
		return false, err
	}
	var status struct{ Message string }
	_ = json.NewDecoder(io.LimitReader(res.Body, 64<<10)).Decode(&status) // the code still tells
	seconds, _ := strconv.Atoi(res.Header.Get("Retry-After"))
	isTemporary = res.StatusCode == http.StatusTooManyRequests || res.StatusCode >= http.StatusInternalServerError
	return isTemporary, &statusError{res.StatusCode, res.Status + ": " + status.Message, time.Duration(seconds) * time.Second}
}

// readObject decodes one object, given as NAMESPACE/NAME.
func readObject(ctx context.Context, dir, api, resource, object string, into any) error {
	s, err := connect(dir)
	if err != nil {
		return err
	}
	defer s.client.CloseIdleConnections()
	namespace, name, _ := strings.Cut(object, "/")
	return s.get(ctx, api+"/namespaces/"+namespace+"/"+resource+"/"+name, func(d *json.Decoder) error { return d.Decode(into) })
}
