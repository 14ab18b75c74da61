package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// member is one tidepool of a group.
type member struct {
	netns.Tidepool
	flags []string
}

// group is a cluster that keeps two copies, or one server.
type group []*member

// startGroup starts n tidepools in a new directory below dir. They must be stopped, after an error too.
func startGroup(ctx context.Context, binary, dir string, n int) (g group, err error) {
	if dir, err = os.MkdirTemp(dir, "group-"); err != nil {
		return nil, err
	}
	secret, join := filepath.Join(dir, "secret"), []string(nil)
	if err := os.WriteFile(secret, []byte("a secret of this benchmark\n"), 0o600); err != nil {
		return nil, err
	}
	for i := range n {
		m := &member{Tidepool: netns.Tidepool{Binary: binary, Connections: clients, Dir: filepath.Join(dir, fmt.Sprint(i))}}
		m.flags = []string{"--hosted", registry, "--default-upstream", registry}
		gossip, err := origintest.FreeAddress()
		if n > 1 {
			m.flags = append(m.flags, "--cluster-bind", gossip, "--cluster-secret-file", secret, "--cluster-name", fmt.Sprint("m", i), "--replicas", "2")
			m.flags = append(m.flags, join...)
			join = append(join[:min(len(join), 2)], "--join", gossip)
		}
		g = append(g, m)
		if err := errors.Join(err, os.Mkdir(m.Dir, 0o700), m.start(ctx)); err != nil {
			return g, err
		}
	}
	return g, g.awaitReady(ctx)
}

func (m *member) start(ctx context.Context) error {
	_, err := m.Start(ctx, fmt.Sprintf(config, 24*time.Hour), "/v2/", nil, m.flags...)
	return err
}

// awaitReady waits until each member takes all for ready.
func (g group) awaitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for _, m := range g {
		for len(g) > 1 && len(programtest.ReadyMembers(m.Admin)) != len(g) {
			if err := system.Sleep(ctx, 100*time.Millisecond); err != nil {
				return fmt.Errorf("the members do not find each other: %w", err)
			}
		}
	}
	return nil
}

func (g group) stop() (err error) {
	for _, m := range g {
		if m.Cmd != nil {
			err = errors.Join(err, m.Cmd.Process.Kill()) // nothing has to be handed over
			_ = m.Stop()                                 // it was killed
		}
	}
	return err
}

// push pushes an image with one new blob, and returns how long its manifest took.
func (m *member) push(ctx context.Context, repo string, n int) (time.Duration, error) {
	blob := fmt.Appendf(nil, `{"image": %d}`, n)
	manifest, _ := json.Marshal(desc{"schemaVersion": 2, "mediaType": imageIs, "layers": []desc{}, // it has only texts and numbers
		"config": descOf("application/vnd.oci.image.config.v1+json", blob)})
	upload := "/v2/" + repo + "/blobs/uploads/?digest=" + content.Sum(blob).String()
	if err := m.Send(ctx, http.MethodPost, upload, blob, http.StatusCreated); err != nil {
		return 0, err
	}
	began := time.Now()
	err := m.Send(ctx, http.MethodPut, manifestAt(repo, tag(n)), manifest, http.StatusCreated)
	return time.Since(began), err
}
