//go:build !unix

package disk

import "io/fs"

func isDeleted(fs.FileInfo) bool { return false }
