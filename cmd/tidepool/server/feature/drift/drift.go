// Package drift reports members of a cluster whose settings differ for longer than a rollout takes. They all keep serving, because no automatic
// remedy is safe: the strictest rules would spread one bad canary, and a majority is wrong for half of each rollout.
package drift

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// CheckName is the name of the health check.
const CheckName = "settings"

const (
	rolloutTime = 15 * time.Minute // how long two values of a part may coexist
	maxNamed    = 3                // members that a message lists for each value
)

// settings is what a member publishes about itself.
type settings struct {
	Version string          `json:"version"` // of tidepool: a member that was downgraded leaves its entry behind
	Parts   map[string]part `json:"parts"`
}

type part struct {
	Checksum string    `json:"checksum"`
	Since    time.Time `json:"since"`
}

type service struct {
	feature.Base
	*feature.Host
	list shared.Statements[settings] // by member
}

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h}
	h.Metrics.DifferingSettings = func() int { return len(s.differences()) }
	return s, nil
}

func (s *service) Start() error {
	if s.Cluster != nil {
		s.list = s.Lists.OpenStatements(s.Config.Data, s.Now, shared.Options[shared.Statement[settings]]{Name: "settings"})
	}
	return nil
}

// Health has a check only while members differ.
func (s *service) Health() []admin.Check {
	if all := s.differences(); len(all) > 0 {
		return []admin.Check{{Name: CheckName, Err: errors.New(strings.Join(all, "; ")), Mild: true}}
	}
	return nil
}

// variant is one value of a part.
type variant struct {
	members []string
	since   time.Time // the earliest of any member, so that replacing some of them does not hide a difference
}

// differences describes each part that has had several values for longer than a rollout.
func (s *service) differences() (all []string) {
	if s.Cluster == nil {
		return nil
	}
	parts := s.variants()
	for _, name := range slices.Sorted(maps.Keys(parts)) {
		var lasting []string
		for _, v := range parts[name] {
			if s.Now().Sub(v.since) >= rolloutTime {
				lasting = append(lasting, v.describe())
			}
		}
		if len(lasting) > 1 {
			slices.Sort(lasting)
			all = append(all, name+" differs between "+strings.Join(lasting, " and "))
		}
	}
	return all
}

// variants groups the present members by part and checksum.
func (s *service) variants() map[string]map[string]variant {
	parts := map[string]map[string]variant{}
	for _, m := range s.Cluster.Gossip.View().Members {
		published, _ := s.list.Value(m.Name)
		if published.Version != m.Version {
			continue
		}
		for name, p := range published.Parts {
			if parts[name] == nil {
				parts[name] = map[string]variant{}
			}
			v, isKnown := parts[name][p.Checksum]
			if !isKnown || p.Since.Before(v.since) {
				v.since = p.Since
			}
			v.members = append(v.members, m.Name)
			parts[name][p.Checksum] = v
		}
	}
	return parts
}

func (v variant) describe() string {
	names := slices.Sorted(slices.Values(v.members))
	if len(names) > maxNamed {
		names = append(names[:maxNamed], "...")
	}
	return "(" + strings.Join(names, ", ") + ")"
}
