package disk

import (
	"strconv"
	"strings"

	"go.uber.org/zap"
)

// floorFile has Index.mostCached. Without it, each restart on a disk that another program fills would halve the cache again. It is
// written in advance, because there may be no space once it is needed.
const floorFile = "floor"

// loadFloor reads the file. If it is lost, the floor is half of what is there now.
func (d *Store) loadFloor() {
	const longest = 20                              // digits of a number
	text, _ := d.ReadFile(d.In(floorFile), longest) // it counts as 0 if it cannot be read
	d.savedFloor, _ = strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	d.Index.mostCached = max(0, d.savedFloor)
}

// saveFloor writes the file if the cache has grown by an eighth.
func (d *Store) saveFloor() {
	d.Index.mu.Lock()
	most := max(d.Index.mostCached, d.Index.cached())
	d.Index.mu.Unlock()
	if most <= d.savedFloor+d.savedFloor/8 || !d.Writable() {
		return
	}
	if err := d.ReplaceFile(d.In(floorFile), []byte(strconv.FormatInt(most, 10)+"\n")); err != nil {
		d.Log.Debug("cannot record the size of the cache", zap.Error(err))
		return
	}
	d.savedFloor = most
}
