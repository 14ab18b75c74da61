package command

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The promises of docs/air-gap.md, as the simulation reports them.
const (
	neverWorse   = "never worse"
	anyOrder     = "order does not matter"
	exitIsTrue   = "exit 0 is true"
	staysBounded = "nothing grows without bound"
)

// siteView is what clients can pull from a site.
type siteView struct {
	tags  map[string]*release
	parts map[*release][]string // platforms, signatures and referrers, sorted
}

// watchedSite is a site with what the simulation knows of it.
type watchedSite struct {
	*simSite
	tight      bool // its disk may be full
	view       siteView
	offered    []*simDisk             // all that somebody has tried to import
	replacedAt map[*release]time.Time // when a tag moved away from it
	deleted    []string               // see hideDeleted
}

// look pulls everything that the site had, and all that the disks have.
func (y *years) look(s *watchedSite, disks []*simDisk) siteView {
	v := siteView{map[string]*release{}, map[*release][]string{}}
	names, releases := map[string]bool{}, map[*release]bool{}
	for name := range s.view.tags {
		names[name] = true
	}
	for r := range s.view.parts {
		releases[r] = true
	}
	for _, d := range disks {
		for name, c := range d.images {
			names[name], releases[c.release] = !strings.Contains(name, "@"), true
		}
	}
	for name, isTag := range names {
		repo, tag, _ := strings.Cut(name, ":")
		if isTag {
			if r := y.upstream.releases[repo+"@"+content.Sum(s.get(repo, "manifests", tag)).String()]; r != nil {
				v.tags[name], releases[r] = r, true
			}
		}
	}
	for r := range releases {
		if parts := s.partsOf(r); len(parts) > 0 {
			v.parts[r] = parts
		}
	}
	return v
}

func (s *simSite) partsOf(r *release) (parts []string) {
	top, ok := s.pulls(r.repo, r.top.Digest.String())
	if !ok {
		return nil
	}
	if top.Manifests == nil {
		parts = append(parts, r.platforms[0])
	}
	for _, m := range top.Manifests {
		if _, ok := s.pulls(r.repo, m.DigestText); ok {
			parts = append(parts, m.Platform.String())
		}
	}
	if len(r.signatures) > 0 {
		signed, ok := s.pulls(r.repo, signatureTag(r.top.Digest))
		for n := 0; ok && n < len(signed.Layers); n++ {
			parts = append(parts, signed.Layers[n].DigestText)
		}
	}
	if len(r.referrers) > 0 {
		list, _ := content.ReadManifest(s.get(r.repo, "referrers", r.top.Digest.String()))
		for _, m := range list.Manifests {
			if _, ok := s.pulls(r.repo, m.DigestText); ok {
				parts = append(parts, m.DigestText)
			}
		}
	}
	slices.Sort(parts)
	return parts
}

// importRun is one run of tidepool import.
type importRun struct {
	disks   []*simDisk
	removes bool
	code    int
	output  string
}

func (r importRun) names(words ...string) bool {
	return slices.ContainsFunc(strings.Split(r.output, "\n"), func(line string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) })
	})
}

// check compares the site with what it was before an import.
func (y *years) check(s *watchedSite, run importRun) {
	before, after := s.view, y.look(s, run.disks)
	s.offered = append(s.offered, run.disks...)
	y.checkTags(s, run, before, after)
	for r, parts := range before.parts {
		lost := without(parts, after.parts[r])
		since, wasReplaced := s.replacedAt[r]
		switch {
		case len(lost) == 0:
		case !run.removes && !s.tight || !run.names(r.top.Digest.String()):
			y.violated(neverWorse, "%s lost %v without a word", r.name(), lost)
		case !s.tight && wasReplaced && s.now().Sub(since) < 30*simDay:
			y.violated(neverWorse, "%s was deleted %v after it was replaced", r.name(), s.now().Sub(since).Round(time.Hour))
		}
	}
	if run.code == 0 {
		y.checkImported(s, run, after)
	}
	s.view = after
	if len(s.members) > 1 {
		s.hideDeleted(run, before)
	}
}

// hideDeleted takes out of the view what imports have deleted. Other members of a cluster serve their cached copies for a moment.
func (s *watchedSite) hideDeleted(run importRun, before siteView) {
	_, run.output, _ = strings.Cut(run.output, "deleted, because")
	for name, r := range before.tags {
		repo, tag, _ := strings.Cut(name, ":")
		if run.names(repo, " "+tag+" ") || run.names(repo, " "+tag+",") {
			s.deleted = append(s.deleted, name+r.name())
		}
	}
	for r := range before.parts {
		if run.names(r.top.Digest.String()) && !run.names(r.top.Digest.String(), "stays") {
			s.deleted = append(s.deleted, r.name())
		}
	}
	maps.DeleteFunc(s.view.tags, func(name string, r *release) bool { return slices.Contains(s.deleted, name+r.name()) })
	maps.DeleteFunc(s.view.parts, func(r *release, _ []string) bool { return slices.Contains(s.deleted, r.name()) })
}

func (y *years) checkTags(s *watchedSite, run importRun, before, after siteView) {
	isMisdated := slices.ContainsFunc(run.disks, func(d *simDisk) bool { return d.misdated }) && run.names("future")
	isChoice := slices.ContainsFunc(run.disks, func(d *simDisk) bool { return d.onePlatform })
	for name, old := range before.tags {
		repo, tag, _ := strings.Cut(name, ":")
		now := after.tags[name]
		switch {
		case now == nil && !(run.removes && run.names(repo, tag)):
			y.violated(neverWorse, "%s is gone without a word", name)
		case now == nil || now == old:
			continue
		case now.serial < old.serial && !isMisdated && len(without(old.platforms, before.parts[old])) == 0:
			y.violated(neverWorse, "%s moved back from release %d to %d", name, old.serial, now.serial)
		}
		if now == nil {
			continue
		}
		s.replacedAt[old] = s.now()
		for _, platform := range without(before.parts[old], after.parts[now], old.platforms...) {
			if !isChoice || !run.names(name, platform) {
				y.violated(neverWorse, "%s lost %s", name, platform)
			}
		}
	}
}

// checkImported checks that the site serves all that the disks have, unless a later disk has superseded it.
func (y *years) checkImported(s *watchedSite, run importRun, after siteView) {
	for _, d := range run.disks {
		for name, c := range d.images {
			isSuperseded := slices.ContainsFunc(s.offered, func(later *simDisk) bool {
				other, has := later.images[name]
				return later.serial > d.serial && (has && other.release != c.release || later.list != nil && !slices.Contains(later.list, name))
			})
			switch {
			case isSuperseded || d.repairs && after.tags[name] != c.release && run.names(name, "superseded"):
			case !strings.Contains(name, "@") && after.tags[name] != c.release:
				y.violated(exitIsTrue, "%s is not release %d of %s", name, c.release.serial, d.file)
			case len(without(c.parts, after.parts[c.release])) > 0:
				y.violated(exitIsTrue, "%s of %s lacks %v", name, d.file, without(c.parts, after.parts[c.release]))
			}
		}
	}
}

// without returns the elements of a that b lacks. If among is given, only those count.
func without(a, b []string, among ...string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(x string) bool { return slices.Contains(b, x) || among != nil && !slices.Contains(among, x) })
}

// describe lists some tags with their releases and all parts of these.
func (v siteView) describe(names []string) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(v.tags)) {
		if slices.Contains(names, name) {
			r := v.tags[name]
			lines = append(lines, fmt.Sprintf("%s is release %d with %.15s", name, r.serial, v.parts[r]))
		}
	}
	return lines
}

// departuresFromList returns how the site differs from one that has the images of the list, and no other tag or layer.
func (y *years) departuresFromList(s *watchedSite) (departures []string) {
	v, needed := y.look(s, s.offered), map[content.Digest]bool{}
	for _, name := range y.list {
		r := y.upstream.find(name)
		if len(without(r.platforms, v.parts[r])) > 0 || !strings.Contains(name, "@") && v.tags[name] != r {
			departures = append(departures, "a complete visit has not repaired "+name)
		}
		for d := range r.blobs {
			needed[d] = true
		}
	}
	for _, name := range without(slices.Sorted(maps.Keys(v.tags)), y.list) {
		departures = append(departures, name+" is on no list, and still served")
	}
	kept := s.files()
	if len(s.members) > 1 { // members also cache what they have passed on, until they need the space
		kept = s.pins()
	}
	for _, r := range y.upstream.releases {
		for d, data := range r.blobs {
			if !needed[d] && string(data) != "{}" && strings.Contains(kept, d.Hex()[8:]) {
				departures = append(departures,
					fmt.Sprintf("the disk still has %s of %v (%d bytes, pinned: %t)", d, r, len(data), strings.Contains(s.pins(), d.Hex())))
			}
		}
	}
	return departures
}
