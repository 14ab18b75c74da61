package proxy

import (
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/proxy/plain"
)

// This package must not import these implementations, so only its tests can check them. See contracts.go.

var _ interface {
	claims
	comparingMembers
	deletingMembers
	queryingMembers
	memberPager
} = (*cluster.Claims)(nil)

// Package plain wraps any other connection, which hides the type that sendfile needs.
var _ plain.Conn = (*limitedConn)(nil)
