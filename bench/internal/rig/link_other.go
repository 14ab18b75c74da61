//go:build !linux

package rig

import (
	"context"
	"errors"
	"net"
)

// Dial needs Linux's network namespaces.
func (*Namespace) Dial(context.Context, string, string) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}
