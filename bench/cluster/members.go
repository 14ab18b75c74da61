package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// pool is a running cluster in front of a registry of its own.
type pool struct {
	dir      string
	origin   *origintest.Origin
	registry *origintest.Server
	members  rig.Cluster
	ring     *membership.Ring
	index    map[string]int // of the members, by name
}

// startPool starts n members. Those whose index is in withTLS serve their clients over TLS.
func startPool(ctx context.Context, o options, n int, withTLS ...int) (_ *pool, err error) {
	p := &pool{origin: origintest.New(), index: map[string]int{}}
	if p.registry, err = origintest.Listen(p.origin, nil); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			p.stop()
		}
	}()
	if p.dir, err = os.MkdirTemp(o.Dir, "members-"); err != nil {
		return nil, err
	}
	for i := range n {
		name := rig.MemberName(i)
		m := rig.NewServer(o.Binary, filepath.Join(p.dir, name),
			"--upstream", "docker.io="+p.registry.URL, "--log-level", "warn", "--disk", fmt.Sprint(cmp.Or(o.disk, 20<<30), "B"))
		m.Config = fmt.Sprintf("cluster: {zone: zone%d/%s}\n", i%cmp.Or(o.zones, zoneCount), name)
		m.Registry.Header = http.Header{"Accept": {rig.AcceptOCI}}
		m.Registry.Transport = http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 64, ReadBufferSize: 64 << 10}
		if slices.Contains(withTLS, i) {
			if err := m.EnableTLS(); err != nil {
				return nil, err
			}
		}
		p.members = append(p.members, m)
		p.index[name] = i
	}
	if err := p.members.Join(); err != nil {
		return nil, err
	}
	if err := p.members.Start(ctx); err != nil {
		return nil, err
	}
	var ready []cluster.Member
	for _, m := range p.members[n-1].ReadyMembers(ctx) {
		ready = append(ready, cluster.Member{Name: m.Name, Addr: m.Address, Weight: m.Weight, State: cluster.Ready})
	}
	p.ring = cluster.NewRing(ready)
	return p, nil
}

// owner returns the index of the member that owns an object.
func (p *pool) owner(ref content.Ref) int {
	return p.index[p.ring.Owners(cluster.KeyOf(ref), 1)[0].Name]
}

func (p *pool) stop() {
	p.members.Kill()
	p.registry.Close()
	_ = os.RemoveAll(p.dir) // only to free the disk early: its parent is removed at the end
}

// tierOf returns where the member found what it served.
func tierOf(res rig.Response) string {
	_, tier, _ := strings.Cut(res.Header.Get("Cache-Status"), "detail=")
	return tier
}
