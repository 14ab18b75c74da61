package testenv

import "errors"

// ErrFull is the error of a FullWriter.
var ErrFull = errors.New("no space left on device")

// FullWriter takes nothing, as /dev/full does.
type FullWriter struct{}

func (FullWriter) Write([]byte) (int, error) { return 0, ErrFull }
