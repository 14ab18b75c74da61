package drift

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// Members renew their entries, so that those of former members can expire.
const renewAfter, expireAfter = 12 * time.Hour, 48 * time.Hour

const maxKeysFile = 1 << 20

func (s *service) Serve(l *feature.Live, routes *feature.Routes) error {
	if s.Cluster == nil {
		return nil
	}
	configured := l.Config.CommonSettings() // now, because signing keys are read only with the configuration
	routes.Go(func(ctx context.Context) {
		for ; ctx.Err() == nil; _ = system.Sleep(ctx, min(s.Timing.RoundEvery, rolloutTime/3)) {
			s.publish(withFiles(configured, l))
		}
	})
	return nil
}

// withFiles adds the content of the files that take effect without a reload.
func withFiles(configured map[string]string, l *feature.Live) map[string]string {
	texts := maps.Clone(configured)
	for key, checksum := range l.Guard.Checksums() {
		texts["access."+key] = checksum
	}
	issuers := l.Config.Access.Issuers
	for _, name := range slices.Sorted(maps.Keys(issuers)) {
		if file := issuers[name].KeysFile; file != "" {
			keys, _, _ := textfile.ReadLatest(file, maxKeysFile) // an unreadable file counts as a difference
			texts["access.issuers"] += strings.Join(strings.Fields(string(keys)), "")
		}
	}
	return texts
}

// publish updates this member's entry if it is outdated. An unchanged part keeps its time, also across restarts.
func (s *service) publish(texts map[string]string) {
	self, now := s.Cluster.Self(), s.Now().UTC()
	before, _ := s.list.Get(self)
	current := settings{Version: s.Cluster.Gossip.View().Members[self].Version, Parts: map[string]part{}}
	for name, text := range texts {
		sum := sha256.Sum256([]byte(text))
		p := before.Value.Parts[name]
		if checksum := hex.EncodeToString(sum[:8]); checksum != p.Checksum {
			p = part{checksum, now}
		}
		current.Parts[name] = p
	}
	if current.Version == before.Value.Version && maps.Equal(current.Parts, before.Value.Parts) && now.Sub(before.At) < renewAfter {
		return
	}
	// A failed save is retried, and reported in the status.
	_, _ = s.list.Add(shared.Statement[settings]{Of: self, At: shared.Later(now, before.At), Value: current})
	for _, entry := range s.list.All() {
		if now.Sub(entry.At) > expireAfter && !s.Cluster.IsThere(entry.Of) {
			s.list.Forget(entry.Of)
		}
	}
}
