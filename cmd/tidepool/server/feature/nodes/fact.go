package nodes

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// fact is an entry of both shared lists. It is a pointer rather than a shared.Statement because lists of pointers share their compiled
// code, while each new value type adds a quarter of a megabyte to the binary.
type fact struct {
	Of      string             `json:"of"`
	At      time.Time          `json:"at"`
	Request *request           `json:"request,omitempty"` // of some sightings
	Cluster *workloads.Cluster `json:"cluster,omitempty"`
	History *history           `json:"history,omitempty"` // of that cluster
}

func (f *fact) Key() string {
	if f == nil {
		return ""
	}
	return f.Of
}

func (f *fact) Check() error {
	if f.Key() == "" || f.At.IsZero() {
		return errors.New("it lacks a subject or a timestamp")
	}
	if f.History != nil && (f.Cluster == nil || !f.History.isComplete()) {
		return errors.New("its history of boots is incomplete")
	}
	return nil
}

// Merge returns the later fact. Of two with the same time, all members choose the same one: the longer, because earlier releases
// pass facts on without the fields that they do not know.
func (f *fact) Merge(other *fact) *fact {
	a, _ := json.Marshal(f)
	b, _ := json.Marshal(other)
	if cmp.Or(other.At.Compare(f.At), len(b)-len(a), bytes.Compare(b, a)) > 0 {
		return other
	}
	return f
}

func (s *service) openFacts(name string) *shared.List[*fact] {
	own, err := keyed.Open[*fact](filepath.Join(s.Config.Data, name+".jsonl"), nil)
	if err != nil {
		s.Log.Error("a part of a list cannot be read", zap.String("list", name), zap.Error(err))
	}
	return s.Lists.Share(own, shared.Options[*fact]{Name: name})
}
