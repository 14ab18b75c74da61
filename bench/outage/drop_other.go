//go:build !linux

package main

import (
	"errors"
	"syscall"
)

func dropIncoming(syscall.Conn) error { return errors.New("dropping packets needs Linux") }
