// Every exported identifier of github.com/tidepool-oci/tidepool/cache/system, used as another program may.
package compattest

import (
	context "context"
	system "github.com/tidepool-oci/tidepool/cache/system"
	fs "io/fs"
	os "os"
	syscall "syscall"
	time "time"
)

var _ func(fi fs.FileInfo) int64 = system.Allocated
var _ system.Arena

func _(v *system.Arena) func(n int) []byte { return v.Allocate }
func _(v *system.Arena) func()             { return v.Free }

var _ system.Descriptor

type implsystemDescriptor struct{}

func (implsystemDescriptor) Fd() uintptr { panic(0) }
func (implsystemDescriptor) Sync() error { panic(0) }

var _ system.Descriptor = implsystemDescriptor{}

const _ = system.Directory

var _ error = system.ErrLocked
var _ func(f *os.File, content []byte, mode fs.FileMode, like fs.FileInfo) (err error) = system.FillFile
var _ func(socket syscall.RawConn, most time.Duration) error = system.LimitSilence
var _ func(f *os.File) error = system.Lock
var _ func(path string) system.State = system.Look
var _ func() int64 = system.Memory
var _ func() error = system.NoCoreFile

const _ = system.NoFollow
const _ = system.NonBlock

var _ func(fi fs.FileInfo) (user int, group int, ok bool) = system.Owner
var _ func(start uintptr, size int64) = system.ReleasePages
var _ func(path string, content []byte, mode fs.FileMode, like fs.FileInfo) error = system.ReplaceFile

const _ = system.Serves

var _ func(ctx context.Context, d time.Duration) error = system.Sleep
var _ func(dir string) (free int64, total int64, err error) = system.Space
var _ func(f system.Descriptor, off int64, n int64, most int64) = system.StartWriting
var _ system.State
var _ func(f system.Descriptor) error = system.SyncData
var _ func(name string) error = system.SyncDir
var _ func(f system.Descriptor) error = system.SyncFS
var _ func(f *os.File) = system.Unlock
