package run

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// sampleRegistry is the hosted registry of the sample site.
const sampleRegistry = "apps.example.com"

var sampleClients = []string{"10.20.1.11", "10.20.1.12", "10.20.1.13", "10.20.2.21", "10.30.0.7", "10.30.0.8", "192.168.10.42"}

// sampleTag is one version of a generated image.
type sampleTag struct {
	registry, repo, tag string
	image               *origintest.Image
}

func newSampleTag(name string, version int, built time.Time) sampleTag {
	registry, rest, _ := strings.Cut(name, "/")
	repo, tag, _ := strings.Cut(rest, ":")
	return sampleTag{registry, repo, tag, sampleImage(repo, tag, version, built)}
}

// fill plays the last weeks of the site, and leaves the server running.
func (s *sampleSite) fill(ctx context.Context) error {
	const day = 24 * time.Hour
	now := time.Now()
	for version, past := range []struct {
		ago   time.Duration
		names []string
	}{
		{12 * day, []string{"docker.io/library/nginx:1.27", "docker.io/library/node:22-alpine", "docker.io/library/postgres:16",
			"ghcr.io/example/exporter:2"}},
		{5 * day, []string{"docker.io/library/nginx:1.27", "docker.io/library/nginx:1.26", "docker.io/library/python:3.13-slim"}},
	} {
		if err := s.restart(ctx, past.ago); err != nil {
			return err
		}
		for _, name := range past.names {
			if err := s.pull(ctx, s.put(newSampleTag(name, version, now.Add(-past.ago-day)))); err != nil {
				return err
			}
		}
	}
	if err := errors.Join(s.stop(ctx), writeSampleHistory(s.dir, now, s.random), s.restart(ctx, 0)); err != nil {
		return err
	}
	s.registries["docker.io"].RateLimit(200, 6*time.Hour, "203.0.113.7")
	return errors.Join(s.pullToday(ctx), s.pushToday(ctx), s.stageIncidents(ctx))
}

func (s *sampleSite) pullToday(ctx context.Context) error {
	for _, name := range []string{"docker.io/library/nginx:1.27", "docker.io/library/postgres:17", "docker.io/library/redis:7.4",
		"docker.io/library/alpine:3.21",
		"docker.io/grafana/grafana:11.4.0", "quay.io/prometheus/prometheus:v3.1.0", "quay.io/jetstack/cert-manager-controller:v1.16.2",
		"registry.k8s.io/coredns/coredns:v1.12.0", "registry.k8s.io/kube-proxy:v1.32.0", "ghcr.io/fluxcd/source-controller:v1.4.1"} {
		t := s.publish(name, 2)
		s.inUse = append(s.inUse, t)
		if err := s.pull(ctx, t); err != nil {
			return err
		}
	}
	nginx := s.inUse[0]
	for _, attachment := range sampleAttachments(nginx) {
		s.registries[nginx.registry].Put(nginx.repo, "", attachment)
	}
	return errors.Join(s.pull(ctx, nginx), s.pull(ctx, nginx), s.pull(ctx, nginx),
		s.order(ctx, "warm", map[string]any{"images": []string{"nginx:1.27", "alpine:3.21"}, "pin": true}))
}

func (s *sampleSite) pushToday(ctx context.Context) error {
	for n, name := range []string{"shop/checkout:2.3.0", "shop/checkout:2.4.0", "shop/checkout:2.4.1", "shop/frontend:5.12.0",
		"platform/backup:1.0.3"} {
		t := newSampleTag(sampleRegistry+"/"+name, 0, time.Now().Add(time.Duration(n-6)*time.Hour))
		err := s.push(ctx, t.repo, t.tag, t.image)
		for _, attachment := range sampleAttachments(t) {
			err = errors.Join(err, s.push(ctx, t.repo, "", attachment))
		}
		if n >= 2 {
			s.inUse, err = append(s.inUse, t), errors.Join(err, s.pull(ctx, t))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// stageIncidents leaves a quarantined image, a recalled one and a client's typo.
func (s *sampleSite) stageIncidents(ctx context.Context) error {
	node := s.publish("docker.io/library/node:22-alpine", 2)
	_ = s.send(ctx, http.MethodGet, s.clientsURL(node)+"/manifests/"+node.tag, "", nil)
	_ = s.send(ctx, http.MethodGet, "http://"+s.server.Addr.String()+"/v2/library/ngnix/manifests/1.27", "", nil)
	bad := s.publish("ghcr.io/example/exporter:2", 2)
	return errors.Join(s.pull(ctx, bad), s.order(ctx, "recall", map[string]any{
		"images": []string{"ghcr.io/example/exporter@" + bad.image.Top.Digest.String()}, "because": "the release was built from a compromised branch"}))
}

// publish puts a version of an image that was built two days ago into its registry.
func (s *sampleSite) publish(name string, version int) sampleTag {
	return s.put(newSampleTag(name, version, time.Now().Add(-48*time.Hour)))
}

func (s *sampleSite) put(t sampleTag) sampleTag {
	s.registries[t.registry].Put(t.repo, t.tag, t.image)
	return t
}

func (s *sampleSite) clientsURL(t sampleTag) string {
	return "http://" + s.server.Addr.String() + "/v2/" + t.registry + "/" + t.repo
}

// pull has one of the sample clients pull the first platform of an image.
func (s *sampleSite) pull(ctx context.Context, t sampleTag) error {
	v := t.image.Variants[0]
	platform := &origintest.Image{Top: t.image.Top, Variants: []origintest.Variant{v}, Blobs: append([]origintest.Item{v.Config}, v.Layers...)}
	header := http.Header{"X-Forwarded-For": {sampleClients[s.random.IntN(len(sampleClients))]}, "User-Agent": {"containerd/2.0.1"}}
	_, err := puller{base: s.clientsURL(t), received: func(int) {}, header: header}.pull(ctx, t.tag, platform)
	return err
}

func (s *sampleSite) push(ctx context.Context, repo, tag string, img *origintest.Image) (err error) {
	base := s.clientsURL(sampleTag{registry: sampleRegistry, repo: repo})
	for _, b := range img.Blobs {
		if s.send(ctx, http.MethodHead, base+"/blobs/"+b.Digest.String(), "", nil) != nil {
			err = errors.Join(err, s.send(ctx, http.MethodPost, base+"/blobs/uploads/?digest="+b.Digest.String(), "application/octet-stream",
				b.Content.Bytes()))
		}
	}
	for _, m := range img.Manifests {
		name := m.Digest.String()
		if m.Digest == img.Top.Digest && tag != "" {
			name = tag
		}
		err = errors.Join(err, s.send(ctx, http.MethodPut, base+"/manifests/"+name, m.MediaType, m.Content.Bytes()))
	}
	return err
}

func (s *sampleSite) order(ctx context.Context, action string, order map[string]any) error {
	body, _ := json.Marshal(order) // it has only strings and booleans
	return s.send(ctx, http.MethodPost, "http://"+s.server.AdminAddr.String()+"/api/v1/"+action, "application/json", body)
}

func (*sampleSite) send(ctx context.Context, method, url, mediaType string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if mediaType != "" {
		req.Header.Set("Content-Type", mediaType)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, url, res.Status, text)
	}
	return err
}
