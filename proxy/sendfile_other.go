//go:build !linux || portable

package proxy

import (
	"io"

	"github.com/tidepool-oci/tidepool/cache"
)

// On other systems than Linux, net/http sends files, with a buffer of 32 KiB for each client.

func (a *response) sendHeaderEarly(cache.Tier, int64) {}

func (a *response) cork(*limitedConn, int64) {}

func (a *response) uncork() {}

func (a *response) sendFile(io.ReaderFrom, io.Reader) (n int64, ok bool, err error) {
	return 0, false, nil
}
