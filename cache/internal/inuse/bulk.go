package inuse

import "time"

// An image that only bulk clients have read is in use, so it is completed and reported. But however often a scanner or a copying tool
// reads it, that must neither make it regular nor keep it so.

// BulkFirst returns Record.First for a bulk client's read. It lies in the future, so that no release counts the read as the start of
// regular use, and the first use by any other client replaces it in a merge.
func BulkFirst(now time.Time) time.Time { return now.AddDate(100, 0, 0) }

// IgnoresBulkReads reports whether an image has had other clients, or is on a list. Only they renew its record then.
func IgnoresBulkReads(r *Record) bool {
	return r != nil && len(r.Versions) > 0 && !r.hasOnlyBulkReads()
}

func (r *Record) hasOnlyBulkReads() bool { return r.First.After(r.Used) }

// coversRead reports whether the recorded uses can stand for a further one. A scan does not stand for a node's pull.
func (r *Record) coversRead(isBulk bool) bool { return isBulk || !r.hasOnlyBulkReads() }
