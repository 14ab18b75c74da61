package setup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/deploy"
)

// ErrNotInstalled means that Write has changed none of a client's files.
var ErrNotInstalled = errors.New("no tidepool configuration is installed")

// Check returns what keeps the client of that name from pulling through the server that Write has led it to; none: nothing does.
func Check(root, name string) (problems []string, err error) {
	c, err := find(root, name)
	if err != nil {
		return nil, err
	}
	files, err := c.files()
	if err != nil {
		return nil, err
	}
	var to deploy.Server
	for _, name := range files {
		f, err := c.open(name)
		switch {
		case err != nil:
			problems = append(problems, f.failed(err).Error())
		case f.record == nil:
			continue
		case f.info == nil:
			problems = append(problems, f.path+" is missing")
		case !f.untouched() && !leadsTo(f.text, f.record.Address):
			problems = append(problems, fmt.Sprintf("%s was changed, and no longer points to %s", f.path, f.record.Address))
		}
		if c.failsOnIPv6(f.text) {
			problems = append(problems, f.path+" contains an IPv6 address, so containerd 1 cannot read it: use a host name")
		}
		if f.record != nil && path.Ext(name) != ".crt" { // Write installs the CA certificate first, and that alone leads nowhere
			to.Address = f.record.Address
		}
	}
	if to.Address == "" && len(problems) == 0 {
		if why := c.whyUnread(); why != "" { // a file that was pasted has no record
			return []string{why}, nil
		}
		return nil, fmt.Errorf("%w for %s", ErrNotInstalled, name)
	}
	if name == "containerd" || name == "nerdctl" || name == "docker" {
		for _, m := range c.hostsMirrors() {
			if m.Fault != nil && m.URL == to.URL() {
				problems = append(problems, fmt.Sprintf("%s points to %s, but %v", m.File, to.Address, m.Fault))
			}
		}
	}
	to.AnyUpstream = slices.Contains(files, c.forAll())
	return append(problems, c.others(to)...), nil
}

// missing reports whether a file is not there by which the client pulls through a server.
func (c client) missing(to deploy.Server) bool {
	return slices.ContainsFunc(c.filesFor(to), func(f deploy.File) bool {
		at, err := c.locate(f.Path)
		return err == nil && !exists(at)
	})
}

// checkEvery is how often Keep looks at the files.
const checkEvery = 30 * time.Second

// ErrStillNeeded, as the cause of the end of Keep's context, makes it leave the files in place.
var ErrStillNeeded = errors.New("the configuration is still needed")

// Keep has the client of that name pull through a server until ctx ends, and then undoes that. If another process has begun to
// keep the same files, it leaves them: so one can take the place of another without a gap. Files that vanish are written again;
// what others have changed is theirs. report is called for what was done, and warn for each new list of problems.
func Keep(ctx context.Context, root, name string, to deploy.Server, report func(Done), warn func(problems []string)) error {
	c, err := find(root, name)
	if err != nil {
		return err
	}
	d, err := Write(root, name, to)
	if err != nil {
		return err
	}
	report(d)
	keeper, err := c.locate(path.Join(path.Dir(deploy.CertsDir(name)), ".tidepool-setup-keeper"))
	me := rand.Text()
	if err == nil {
		err = system.ReplaceFile(keeper, []byte(me), 0o600, nil)
	}
	if err != nil {
		return fmt.Errorf("cannot determine which process maintains the files: %w", err)
	}
	known := d.Others // which report has said
	for tick := time.NewTicker(checkEvery); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			tick.Stop()
			if errors.Is(context.Cause(ctx), ErrStillNeeded) {
				return nil
			}
			if b, err := textfile.Read(keeper); err != nil || string(b) != me {
				return nil
			}
			if err := os.Remove(keeper); err != nil {
				return err
			}
			d, err := Undo(root, name)
			if err == nil {
				report(d)
			}
			return err
		}
		if c.missing(to) {
			if d, err := Write(root, name, to); err == nil {
				report(d)
			}
		}
		problems, err := Check(root, name)
		if err != nil {
			problems = []string{err.Error()}
		}
		if !slices.Equal(problems, known) {
			warn(problems)
			known = problems
		}
	}
}
