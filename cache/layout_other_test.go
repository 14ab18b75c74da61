//go:build !linux || portable

package cache

func init() { apart = true }
