package cache

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/merge"
)

// These are shorthands for types of package content, which documents them.
type (
	Answer       = content.Answer
	Caller       = content.Caller
	Desc         = content.Desc
	Digest       = content.Digest
	Kind         = content.Kind
	LimitedError = content.LimitedError
	Login        = content.Login
	OutageError  = content.OutageError
	Ref          = content.Ref
	Request      = content.Request
	Source       = content.Source
	Urgency      = content.Urgency
	Want         = content.Want
)

// Thing is the earlier name of StoredObject.
//
// Deprecated: Use StoredObject.
type Thing = StoredObject

// Was is the earlier name of TagVersion.
//
// Deprecated: Use TagVersion.
type Was = TagVersion

type (
	// FS is the file system of the data directory, which tests replace to inject faults. Its methods are:
	//
	//	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	//	Rename(from, to string) error
	//	Remove(name string) error // like os.RemoveAll
	//	MkdirAll(dir string, perm fs.FileMode) error
	//	ReadDir(dir string) ([]fs.DirEntry, error)
	//	Lstat(name string) (fs.FileInfo, error)
	//	SyncFS(f File) error // syncs the whole file system that f is on
	//	Space(dir string) (free, total int64, err error)
	FS = disk.FS
	// File is an open file of an FS. It has the Read, Seek, ReadAt, WriteAt, Close, Stat and Sync methods of *os.File.
	File = disk.File
	// Keeping says how long content stays on disk: Kept, HotCopy or Passing.
	Keeping = disk.Keeping
	// Policy was an eviction policy.
	//
	// Deprecated: The cache has one built-in policy, and nothing accepts a Policy.
	Policy = interface {
		Touch(e *disk.Entry)
		Found(e *disk.Entry)
		Forget(e *disk.Entry)
		Victim() *disk.Entry
	}
)

// The values of Keeping.
const (
	Kept    = disk.Kept    // stored until it is evicted
	HotCopy = disk.HotCopy // evicted sooner, because another member of the cluster stores it too
	Passing = disk.Passing // deleted after its last reader
)

// Group is the earlier name of merge.Group.
//
// Deprecated: Use merge.Group.
type Group[K comparable, V any] = merge.Group[K, V]

// These are shorthands for constants of package content, which documents them.
const (
	KindBlob        = content.KindBlob
	KindManifest    = content.KindManifest
	KindTags        = content.KindTags
	KindReferrers   = content.KindReferrers
	Interactive     = content.Interactive
	Revalidation    = content.Revalidation
	Warming         = content.Warming
	Repair          = content.Repair
	LimitOnPulls    = content.LimitOnPulls
	LimitOnRequests = content.LimitOnRequests
	MaxRepo         = content.MaxRepo
)

// These are shorthands for variables of package content, which documents them.
var (
	Whole          = content.Whole
	ErrDigest      = content.ErrDigest
	ErrNotFound    = content.ErrNotFound
	ErrDenied      = content.ErrDenied
	ErrUnavailable = content.ErrUnavailable
	ErrLimited     = content.ErrLimited
	ErrCorrupt     = content.ErrCorrupt
	ErrUnsupported = content.ErrUnsupported
	ErrUnchanged   = content.ErrUnchanged
	ErrNotHeld     = content.ErrNotHeld
	ErrNoRoom      = content.ErrNoRoom
	ErrClosed      = content.ErrClosed
	ErrLooped      = content.ErrLooped
	ErrBarred      = content.ErrBarred
	ErrOffline     = content.ErrOffline
)

// IsManifest reports whether an index entry with this media type is a manifest.
func IsManifest(mediaType string) bool { return manifest.IsManifest(mediaType) }

// Deprecated: Use content.CallerOf.
func CallerOf(ctx context.Context) Caller { return content.CallerOf(ctx) }

// Deprecated: Use content.DirectOf.
func DirectOf(ctx context.Context) bool { return content.DirectOf(ctx) }

// Deprecated: Use content.DoubtsOf.
func DoubtsOf(ctx context.Context) int { return content.DoubtsOf(ctx) }

// Deprecated: Use content.HopsOf.
func HopsOf(ctx context.Context) string { return content.HopsOf(ctx) }

// Deprecated: Use content.KeepOf.
func KeepOf(ctx context.Context) bool { return content.KeepOf(ctx) }

// Deprecated: Use content.LoginOf.
func LoginOf(ctx context.Context) Login { return content.LoginOf(ctx) }

// Deprecated: Use content.MayWait.
func MayWait(ctx context.Context, member string) bool { return content.MayWait(ctx, member) }

// ParseDigest is a shorthand for content.ParseDigest.
func ParseDigest(s string) (Digest, error) { return content.ParseDigest(s) }

// ParseKind is a shorthand for content.ParseKind.
func ParseKind(s string) (Kind, error) { return content.ParseKind(s) }

// Deprecated: Use content.SpareOf.
func SpareOf(ctx context.Context) bool { return content.SpareOf(ctx) }

// Sum is a shorthand for content.Sum.
func Sum(b []byte) Digest { return content.Sum(b) }

// Deprecated: Use content.UrgencyOf.
func UrgencyOf(ctx context.Context) Urgency { return content.UrgencyOf(ctx) }

// Deprecated: Use content.WithCaller.
func WithCaller(ctx context.Context, c Caller) context.Context { return content.WithCaller(ctx, c) }

// Deprecated: Use content.WithDirect.
func WithDirect(ctx context.Context) context.Context { return content.WithDirect(ctx) }

// Deprecated: Use content.WithDoubts.
func WithDoubts(ctx context.Context, times int) context.Context {
	return content.WithDoubts(ctx, times)
}

// Deprecated: Use content.WithHops.
func WithHops(ctx context.Context, via string) context.Context { return content.WithHops(ctx, via) }

// Deprecated: Use content.WithKeep.
func WithKeep(ctx context.Context) context.Context { return content.WithKeep(ctx) }

// Deprecated: Use content.WithLogin.
func WithLogin(ctx context.Context, l Login) context.Context { return content.WithLogin(ctx, l) }

// Deprecated: Use content.WithSpare.
func WithSpare(ctx context.Context) context.Context { return content.WithSpare(ctx) }

// Deprecated: Use content.WithUrgency.
func WithUrgency(ctx context.Context, u Urgency) context.Context { return content.WithUrgency(ctx, u) }
