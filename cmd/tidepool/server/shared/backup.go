package shared

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Snapshot has the entries of the lists that belong in a backup, by the lists' names.
type Snapshot map[string][]json.RawMessage

// Snapshot returns the lists as all members and the bucket have them, and those of these that did not respond.
func (s *Lists) Snapshot(ctx context.Context) (all Snapshot, silent []string) {
	all = Snapshot{}
	for _, l := range s.each() {
		if !KindOf(l.name).Backup {
			continue
		}
		silent = l.tellForBackup(ctx, silent...)
		if entries := l.snapshot(); len(entries) > 0 {
			all[l.name] = entries
		}
	}
	return all, silent
}

// Restore merges a snapshot into the lists of all members and the bucket. As in any merge, the newer of two entries wins.
func (s *Lists) Restore(ctx context.Context, from Snapshot) (silent []string, err error) {
	for name := range from {
		if !KindOf(name).Backup {
			return nil, fmt.Errorf("this version cannot restore %.100q: use the version that wrote the backup", name)
		}
	}
	for _, l := range s.each() {
		if !KindOf(l.name).Backup {
			continue
		}
		if err := l.restore(from[l.name]); err != nil {
			return nil, fmt.Errorf("cannot restore %s: %w", KindOf(l.name).What, err)
		}
		silent = l.tellForBackup(ctx, silent...)
	}
	return silent, nil
}

func (l *List[E]) snapshot() (records []json.RawMessage) {
	entries := l.All()
	slices.SortFunc(entries, func(a, b E) int { return strings.Compare(a.Key(), b.Key()) }) // so that an interrupted export can resume
	for _, e := range entries {
		if lasting, ok := l.lasting(e); ok {
			record, _ := json.Marshal(lasting) // a list takes only what can be encoded
			records = append(records, record)
		}
	}
	return records
}

func (l *List[E]) restore(records []json.RawMessage) error {
	entries := make([]E, len(records))
	for i, record := range records {
		if err := json.Unmarshal(record, &entries[i]); err != nil {
			return err
		}
	}
	_, err := l.Add(entries...)
	return err
}
