// Package reloads reloads the configuration on an operator's request, as SIGHUP does, on all members of a cluster.
package reloads

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Path is the route of the admin API.
const Path = "/api/v1/reload"

// Reloaded is the response to POST /api/v1/reload.
type Reloaded struct {
	Schema  int            `json:"schema"`
	Members []ReloadResult `json:"members"`
	Silent  []string       `json:"silent,omitempty"` // members that did not respond
}

// ReloadResult is the outcome on one server.
type ReloadResult struct {
	Member   string   `json:"member,omitempty"`
	Error    string   `json:"error,omitempty"`         // why it keeps its previous configuration
	Restart  []string `json:"needs_restart,omitempty"` // changed keys that take effect at the next start
	Warnings []string `json:"warnings,omitempty"`
}

// memberReloadTimeout allows for the background work of the previous configuration to stop.
const memberReloadTimeout = 30 * time.Second

type service struct {
	feature.Base
	*feature.Host
}

//go:embed openapi.yaml
var description string

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) {
	return &service{Host: h}, nil
}

func (s *service) Serve(_ *feature.Live, r *feature.Routes) error {
	r.Describe(description, Reloaded{})
	r.Handle("POST "+Path, admin.Ordered(s.reload))
	return nil
}

// reload starts with this server and stops if that fails: members usually share one file, so the others would fail too.
func (s *service) reload(ctx context.Context, _ struct{}) (Reloaded, error) {
	if s.Reload == nil {
		return Reloaded{}, errors.New("this server was not started with tidepool serve, so it has no configuration to reload")
	}
	wereOffline := s.offlineUpstreams()
	restart, warnings, err := s.Reload(ctx)
	if err != nil {
		return Reloaded{}, fmt.Errorf("the previous configuration stays in effect: %w", err)
	}
	if again := slices.DeleteFunc(s.offlineUpstreams(), func(name string) bool { return slices.Contains(wereOffline, name) }); len(again) > 0 {
		warnings = append(warnings, "the configuration has put "+feature.Series(again)+" into offline mode")
	}
	doc := Reloaded{Schema: feature.Schema, Members: []ReloadResult{{Member: s.Cluster.Self(), Restart: restart, Warnings: warnings}}}
	if !s.IsAboutAll(ctx, feature.AllMembers) {
		return doc, nil
	}
	others, silent := shared.Gather(ctx, s.Cluster, memberReloadTimeout, s.reloadMember)
	for _, other := range others {
		doc.Members = append(doc.Members, other.Members...)
	}
	doc.Silent = silent
	slices.SortFunc(doc.Members, func(a, b ReloadResult) int { return cmp.Compare(a.Member, b.Member) })
	return doc, nil
}

func (s *service) offlineUpstreams() []string {
	l := s.Live()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.Config.Upstreams)), func(name string) bool { return !l.Registries.IsOffline(name) })
}

func (s *service) reloadMember(ctx context.Context, member string, doc *Reloaded) error {
	err := s.Cluster.Call(ctx, member, http.MethodPost, Path, struct{}{}, doc)
	refusal, refused := errors.AsType[*node.Refusal](err)
	if !refused {
		return err
	}
	doc.Members = []ReloadResult{{Member: member, Error: refusal.Reason}}
	return nil
}
