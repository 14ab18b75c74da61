package disk

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Some network file systems grant a lock to each host separately, so two instances can open one directory. Each writes its name to a file, and
// reads that regularly. An instance that finds another name puts its own back, so that the other one notices it too. An instance that is alone
// never writes the file again.

const ownerFile = "owner"

// intruder is another instance that uses the directory.
type intruder struct {
	host string
	seen time.Time
}

// watchOwner looks for other instances until ctx ends. Its reads also reveal a lost network volume while nothing is being written.
func (d *Store) watchOwner(ctx context.Context) {
	host, _ := os.Hostname() // It only serves the warning.
	self := rand.Text() + " " + host
	hasClaimed := false
	ticker := time.NewTicker(d.checkInterval())
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		owner := d.readOwner()
		if owner == self || !d.Writable() {
			continue
		}
		if _, otherHost, isName := strings.Cut(owner, " "); isName && hasClaimed {
			d.noteIntruder(content.OneLine(otherHost))
		}
		hasClaimed = d.ReplaceFile(d.In(ownerFile), []byte(self)) == nil
	}
}

func (d *Store) readOwner() string {
	defer d.watch(&d.stalledWrites, "a check of", writeStallTime, nil)()
	const longest = 300
	owner, _ := d.ReadFile(d.In(ownerFile), longest) // A file that cannot be read is written again.
	return string(owner)
}

func (d *Store) noteIntruder(host string) {
	isKnown := d.Shared() != nil
	d.intruder.Store(&intruder{host, time.Now()})
	if !isKnown {
		d.Log.Error("the data directory is shared, which loses content", zap.Error(d.Shared()))
	}
}

// Shared returns an error while another instance uses the directory.
func (d *Store) Shared() error {
	other := d.intruder.Load()
	if other == nil || time.Since(other.seen) > 6*d.checkInterval() {
		return nil
	}
	return fmt.Errorf("an instance on the host %s also uses %s, and the file system does not share its locks: "+
		"stop one of them, and give each its own data directory", other.host, d.Root)
}
