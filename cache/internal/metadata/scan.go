package metadata

import (
	"bytes"
	"context"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Scan calls fn for all keys that begin with prefix, in no particular order, until fn returns false. It leaves out what
// PutMemory has set.
func (t *DB) Scan(prefix string, fn func(key string, value []byte) bool) {
	t.scan(prefix, t.waitingUnder(prefix), fn)
}

// Each calls fn for all known records under prefix, including those that are only in memory.
func (t *DB) Each(prefix string, fn func(key string, value []byte)) {
	t.mu.Lock()
	keys := t.recent.Keys()
	t.mu.Unlock()
	newer := t.waitingUnder(prefix)
	for _, key := range keys {
		if strings.HasPrefix(key, prefix) {
			if v, ok := t.Cached(key); ok {
				newer[key] = v
			}
		}
	}
	t.scan(prefix, newer, func(key string, value []byte) bool { fn(key, value); return true })
}

// waitingUnder returns the records under prefix that may not be in the file yet.
func (t *DB) waitingUnder(prefix string) map[string][]byte {
	found := map[string][]byte{}
	t.mu.Lock()
	defer t.mu.Unlock()
	for k, v := range t.waiting {
		if strings.HasPrefix(k, prefix) {
			found[k] = v
		}
	}
	return found
}

// scan calls fn for the records in newer, and for those in the file that are not there, until fn returns false.
func (t *DB) scan(prefix string, newer map[string][]byte, fn func(key string, value []byte) bool) {
	for k, v := range newer {
		if v != nil && !fn(k, v) {
			return
		}
	}
	t.scanFile(prefix, func(k string, v []byte) bool {
		_, ok := newer[k]
		return ok || v == nil || fn(k, v)
	})
}

// scanFile calls fn for the keys in the file that begin with prefix, until fn returns false. It reads one batch per
// transaction, so that no transaction is long and fn may use the database. The value is nil if its checksum is wrong.
func (t *DB) scanFile(prefix string, fn func(key string, value []byte) bool) {
	type fact struct {
		key   string
		value []byte
	}
	for from, more := prefix, true; more; {
		facts, _ := view(t, func(b *bbolt.Bucket) (facts []fact) {
			c := b.Cursor()
			for k, v := c.Seek([]byte(from)); bytes.HasPrefix(k, []byte(prefix)) && k != nil && len(facts) < batchSize; k, v = c.Next() {
				facts = append(facts, fact{string(k), t.verify(k, v)})
			}
			return facts
		})
		for _, f := range facts {
			if !fn(f.key, f.value) {
				return
			}
			from = f.key + "\x00" // the smallest possible next key
		}
		more = len(facts) == batchSize
	}
}

// Prune deletes the records in the file for which keep returns false, until ctx ends. It writes each batch at once,
// because every scan also has to read the records that are waiting to be written.
func (t *DB) Prune(ctx context.Context, keep func(key string, value []byte) bool) {
	n := 0
	t.scanFile("", func(k string, v []byte) bool {
		if v == nil || !keep(k, v) {
			t.forget(k, keep)
			if n++; n%batchSize == 0 && !t.Flush() {
				_ = system.Sleep(ctx, flushInterval)
			}
		}
		return ctx.Err() == nil
	})
	// The pages of the file can be given back after all of it was read. There may be hundreds of megabytes. The transaction
	// keeps the file where it is mapped.
	_, _ = view(t, func(b *bbolt.Bucket) struct{} {
		system.ReleasePages(b.Tx().DB().Info().Data, b.Tx().Size())
		return struct{}{}
	})
}

// forget deletes a record, unless keep returns true for what it is now: it may have been set since it was read from the file.
func (t *DB) forget(key string, keep func(key string, value []byte) bool) {
	for done := false; !done; {
		before := t.Changes()
		if v := t.Get(key); v != nil && keep(key, v) {
			return
		}
		t.mu.Lock()
		if done = t.Changes() == before; done { // otherwise it may have been set in the meantime
			t.recent.Remove(key)
			t.changes.Add(1)
			t.write(key, nil)
		}
		t.mu.Unlock()
	}
}
