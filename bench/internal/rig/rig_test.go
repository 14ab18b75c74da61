package rig

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestPullsRejectWrongContent(t *testing.T) {
	const layer = "a layer"
	img := NewImage("app", "1", []Descriptor{Describe([]byte("{}")), Describe([]byte(layer))}, nil)
	for _, c := range []struct {
		name, served string // for the layer; "" is a 404
		skipDigests  bool
		wantErr      string
	}{
		{"intact", layer, false, ""},
		{"corrupt", "a LAYER", false, "want " + img.Blobs[1].Digest.String()},
		{"missing", "", false, "404 Not Found, want 200"},
		{"intact, by size", layer, true, ""},
		{"truncated, by size", "a lay", true, "got 5 bytes, want 7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bodies := map[string]string{"1": string(img.Manifest), Describe(img.Manifest).Digest.String(): string(img.Manifest),
				img.Blobs[0].Digest.String(): "{}", img.Blobs[1].Digest.String(): c.served}
			registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body := bodies[path.Base(r.URL.Path)]
				if body == "" {
					w.WriteHeader(http.StatusNotFound)
				}
				_, _ = w.Write([]byte(body))
			}))
			defer registry.Close()
			client := &Client{URL: registry.URL, SkipDigests: c.skipDigests}
			for _, err := range []error{client.PullAsDocker(t.Context(), img), client.PullAsContainerd(t.Context(), img, 1)} {
				if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("got the error %v, want %q", err, c.wantErr)
				}
			}
		})
	}
}

func TestLoadSendsEachRequestOnce(t *testing.T) {
	var sent [100]atomic.Int32
	succeeded, err := Load(t.Context(), 4, time.Hour, func(_, n int) error {
		if n >= len(sent) {
			return ErrDone
		}
		sent[n].Add(1)
		return nil
	})
	if succeeded != len(sent) || err != nil {
		t.Errorf("got %d requests and the error %v, want %d and none", succeeded, err, len(sent))
	}
	for n := range sent {
		if times := sent[n].Load(); times != 1 {
			t.Errorf("request %d was sent %d times, want once", n, times)
		}
	}
}

func TestOneFailureEndsTheLoad(t *testing.T) {
	failure := errors.New("the server is down")
	_, err := Load(t.Context(), 4, time.Hour, func(client, _ int) error {
		if client == 2 {
			return failure
		}
		return nil
	})
	if !errors.Is(err, failure) {
		t.Errorf("got the error %v, want %v", err, failure)
	}
}

func TestPercentile(t *testing.T) {
	samples := []float64{5, 1, 4, 2, 3}
	got := []float64{Percentile(samples, 0), Percentile(samples, 50), Percentile(samples, 99), Percentile([]float64{}, 50)}
	if want := []float64{1, 3, 5, 0}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
