package shared

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
)

// Statement is an entry of which the later one counts.
type Statement[V any] struct {
	Of     string    `json:"of"` // what it is about
	At     time.Time `json:"at"`
	Undone bool      `json:"undone,omitempty"` // the one before it does not count any more
	Value  V         `json:"value,omitzero"`
}

// Key returns what the statement is about.
func (s Statement[V]) Key() string { return s.Of }

// Check returns an error if the statement has no subject or no time.
func (s Statement[V]) Check() error {
	if s.Of == "" || s.At.IsZero() {
		return errors.New("it lacks a subject or a timestamp")
	}
	return nil
}

// Merge returns the later statement. Of two with the same time, all members choose the same one.
func (s Statement[V]) Merge(other Statement[V]) Statement[V] {
	a, _ := json.Marshal(s)
	b, _ := json.Marshal(other)
	if cmp.Or(other.At.Compare(s.At), bytes.Compare(b, a)) > 0 {
		return other
	}
	return s
}

// Statements is a shared list with a value for each of some names.
type Statements[V any] struct {
	*List[Statement[V]]
	now func() time.Time
}

// OpenStatements shares the list that a directory has in NAME.jsonl. What cannot be read of it is logged.
func (s *Lists) OpenStatements[V any](dir string, now func() time.Time, o Options[Statement[V]]) Statements[V] {
	own, err := keyed.Open[Statement[V]](filepath.Join(dir, o.Name+".jsonl"), nil)
	if err != nil {
		s.log.Error("a part of a list cannot be read", zap.String("list", o.Name), zap.Error(err))
	}
	return Statements[V]{s.Share(own, o), now}
}

// Set gives a name a value at all members, and returns those that have not confirmed it. It counts even if it cannot be saved here,
// which the error says.
func (s Statements[V]) Set(ctx context.Context, of string, value V) (silent []string, err error) {
	return s.state(ctx, Statement[V]{Of: of, Value: value})
}

// Undo is Set for taking the value of a name back.
func (s Statements[V]) Undo(ctx context.Context, of string) (silent []string, err error) {
	return s.state(ctx, Statement[V]{Of: of, Undone: true})
}

func (s Statements[V]) state(ctx context.Context, x Statement[V]) (silent []string, err error) {
	was, _ := s.Get(x.Of)
	x.At = Later(s.now(), was.At)
	_, err = s.Add(x)
	return s.Tell(ctx), err
}

// Value returns the value of a name, unless it has none or that was taken back.
func (s Statements[V]) Value(of string) (V, bool) {
	x, ok := s.Get(of)
	return x.Value, ok && !x.Undone
}

// Values returns the values that were not taken back, by their names.
func (s Statements[V]) Values() map[string]V {
	all := map[string]V{}
	for _, x := range s.All() {
		if !x.Undone {
			all[x.Of] = x.Value
		}
	}
	return all
}

// Later returns the time for an entry that must replace one of another time: the clock of whoever made that may be ahead.
func Later(now, was time.Time) time.Time {
	if now.After(was) {
		return now.UTC()
	}
	return was.Add(1).UTC()
}
