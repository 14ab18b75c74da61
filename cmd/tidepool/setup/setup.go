// Package setup writes into the clients' own files on this machine that they pull through tidepool, and takes it out
// again.
//
// Its invariant: what is not about tidepool stays as it is, or the file is left alone. A file is replaced as a whole or
// not at all; what was in it before is kept beside it until it is put back.
package setup

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/deploy"
)

// Done is what became of a client's file.
type Done struct {
	File    string // links followed
	Change  Change
	Backup  string   // has what was in File before; empty: there is none
	Next    string   // what makes the client notice; empty: nothing changed
	Others  []string // which files of others the client heeds instead, and for what
	Unread  bool     // the client does not pull by these files, or not from each registry; Others says why
	Besides []Done   // the client's other files
}

// Change says what has happened to a file, as users read it.
type Change string

// What Write does.
const (
	Created   Change = "written"
	Added     Change = "tidepool added"
	Replaced  Change = "replaced"
	Updated   Change = "updated tidepool's earlier configuration"
	Unchanged Change = "nothing to change: it already points to tidepool"
)

// What Undo does, and Write to files that are no longer needed.
const (
	Restored Change = "restored to its state before tidepool"
	Removed  Change = "removed: it contained only tidepool's configuration"
	Dropped  Change = "removed, including what others had added to it"
	TakenOut Change = "tidepool removed; other changes made since are kept"
	Absent   Change = "it no longer contains tidepool's configuration"
	NotOurs  Change = "left unchanged: tidepool has not written to it"
)

// String is d in one line, without the other files.
func (d Done) String() string {
	line := d.File + ": " + string(d.Change)
	if d.Backup != "" {
		line += "; previous content: " + d.Backup
	}
	if len(d.Others) > 0 {
		line += "; but " + strings.Join(d.Others, ", ")
	}
	return line
}

// Write has the client of that name pull through a server, by its files below root. Doing it twice is doing it once:
// what an earlier Write put into files that this one does not need is taken out.
func Write(root, name string, to deploy.Server) (Done, error) {
	c, err := find(root, name)
	if err != nil {
		return Done{}, err
	}
	if why := c.inSnap(); why != "" {
		return Done{}, NoFileError{why}
	}
	if err := c.canUse(to); err != nil {
		return Done{}, err
	}
	to.Referrers = c.knowsReferrers()
	to.SecureLoopback = name == "docker" && c.securesLoopback()
	ca, err := c.authority(&to)
	if err != nil {
		return Done{}, err
	}
	if name == "docker" && !to.NoFallback {
		if err := c.flags(to); err != nil {
			return Done{}, err
		}
	}
	if _, err := c.removeInstallersHosts(); err != nil {
		return Done{}, err
	}
	var targets []target
	if ca != nil { // first, as the others name it
		targets = append(targets, *ca)
	}
	for _, f := range c.filesFor(to) {
		targets = append(targets, c.target(f, to))
	}
	var all []Done
	for _, t := range targets {
		d, err := c.write(t, to.Address)
		if err == nil {
			err = c.recordSelection(t.path, to.IsSelection)
		}
		if err != nil {
			return Done{}, err
		}
		all = append(all, d)
	}
	if ca != nil {
		all = append(all[1:], all[0])
	}
	old, err := c.outdated(targets, to.Address)
	if err != nil {
		return Done{}, err
	}
	for _, name := range old {
		d, err := c.undo(name, to.Address)
		if err != nil {
			return Done{}, err
		}
		all = append(all, d)
	}
	for _, o := range c.obstacles(to) {
		if isGuess := c.isConfiguredElsewhere() && o.why == c.unread(); !isGuess {
			all[0].Others = append(all[0].Others, o.why)
			all[0].Unread = all[0].Unread || !o.partly
		}
	}
	switch {
	case !all[0].Unread && c.isConfiguredElsewhere():
		c.next = fmt.Sprintf("containerd reads these files if its config.toml has config_path = %q under %s; tidepool setup kind sets that",
			deploy.CertsDir(name), c.placeOfPath(containerdFile{}))
	case all[0].Unread, name == "containerd" && c.unread() != "": // Others says what comes next
		c.next = ""
	case name == "docker" && to.NoFallback:
		c.next = nextHosts
	}
	return c.report(all), nil
}

// report is one Done for all, with what makes the client notice if anything changed.
func (c client) report(all []Done) Done {
	d := all[0]
	d.Besides = all[1:]
	if slices.ContainsFunc(all, func(d Done) bool { return d.Change != Unchanged && d.Change != Absent && d.Change != NotOurs }) {
		d.Next = c.next
	}
	return d
}

// Undo takes out what Write put into the files of the client of that name below root. Where nothing else was changed
// since, a file is what it was before.
func Undo(root, name string) (Done, error) {
	c, err := find(root, name)
	if err != nil {
		return Done{}, err
	}
	names, err := c.written()
	if err != nil {
		return Done{}, err
	}
	for _, f := range deploy.Files(name, deploy.Server{Registries: []string{"docker.io"}}) {
		if !slices.Contains(names, f.Path) && (len(names) == 0 || deploy.CertsDir(name) != path.Dir(path.Dir(f.Path))) {
			names = slices.Insert(names, 0, f.Path)
		}
	}
	all, err := c.removeInstallersHosts()
	if err != nil {
		return Done{}, err
	}
	for _, name := range names {
		d, err := c.undo(name, "")
		if err != nil {
			return Done{}, err
		}
		all = append(all, d)
	}
	return c.report(all), nil
}
