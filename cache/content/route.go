package content

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Route finds which of several places serves a name that an alias or a virtual upstream has expanded.
//
// The next place is tried only if a registry says that it does not have the object. If a registry cannot be reached, the request fails:
// otherwise, whoever can disturb the connection to it could choose what clients get. The exception is a later place that has served the
// name before, while the earlier ones lacked it. For a digest, which is the same everywhere, any name in the repository counts.
//
// All fields but Places are optional.
type Route struct {
	Places []Ref
	// Hints remembers for each place which others were passed over on the way to it, under keys that begin with RouteHint.
	Hints interface {
		Hint(key string) string
		LeaveHint(key, text string)
	}
	DeniedIsMissing func(registry string) bool // the registry denies what it does not have
	IsHosted        func(registry string) bool // a tag may have been pushed to it a moment ago
	IsPersonal      func(Ref) bool             // the place is asked with the client's own credentials
	IsSure          func(Ref) bool             // the place is known to have the object, so that no other has to be asked

	// StandsIn reports whether a place may serve a name without having done so before, although the skipped ones are unreachable. That is
	// for another spelling of the same registry, and for imports at an air-gapped site, where no registry can say that it lacks a name.
	StandsIn func(ctx context.Context, skipped []Ref, place Ref, isOffline bool) bool
}

// RouteHint begins the keys of a Route's hints. A repository or a tag follows.
const RouteHint = "route\x00"

// personalSuffix ends the key of the hint that a client's own credentials have decided the way to a tag.
const personalSuffix = " personal"

// First calls try for one place after another, and returns the one that serves the name or has caused the error.
func (r Route) First(ctx context.Context, try func(Ref) error) (Ref, error) {
	if len(r.Places) == 1 {
		return r.Places[0], try(r.Places[0])
	}
	req := inContext(ctx)
	served := func(i int, err error) (Ref, error) {
		if err == nil && req.DryRun == 0 {
			r.remember(i)
		}
		return r.Places[i], err
	}
	if i := r.sure(); i > 0 && !req.Asking {
		if err := try(r.Places[i]); !r.IsMissing(r.Places[i], err) {
			return served(i, err)
		}
	}
	var notFound, unsigned error
	for i, place := range r.Places {
		err := try(place)
		switch {
		case r.IsMissing(place, err):
			notFound = joinNotFound(notFound, place, err)
		case IsUnreachable(err), req.DryRun != 0 && errors.Is(err, ErrNotHeld):
			return r.bypass(ctx, i, err, try)
		case place.Kind == KindBlob && errors.Is(err, ErrUnsigned): // a signature rule says so of any blob whose image it does not know
			unsigned = cmp.Or(unsigned, err)
		default:
			return served(i, err)
		}
	}
	return r.Places[0], cmp.Or(unsigned, notFound)
}

// IsMissing reports whether err says that a place does not have the object.
func (r Route) IsMissing(place Ref, err error) bool {
	switch {
	case errors.Is(err, ErrNotFound):
		return true
	case errors.Is(err, ErrNotHeld):
		return r.isSecondSpelling(place)
	}
	return errors.Is(err, ErrDenied) && r.DeniedIsMissing != nil && r.DeniedIsMissing(place.Registry)
}

// isSecondSpelling reports whether a place repeats an earlier one, as ghcr.io:443/app does ghcr.io/app. It has only what is stored for it.
func (r Route) isSecondSpelling(place Ref) bool {
	first := slices.IndexFunc(r.Places, func(other Ref) bool {
		return other.Repo == place.Repo && CanonicalRegistry(other.Registry) == CanonicalRegistry(place.Registry)
	})
	return first >= 0 && r.Places[first].Registry != place.Registry
}

// Last returns the place that served a tag last, or else the first one.
func (r Route) Last() Ref {
	for i := 1; i < len(r.Places); i++ {
		if r.leadsTo(0, i) {
			return r.Places[i]
		}
	}
	return r.Places[0]
}

// DependsOnCaller reports whether clients have reached a tag past a registry that got their own credentials. Nobody knows in an outage
// what that registry would tell them, so their pulls fail.
func (r Route) DependsOnCaller(tag Ref) bool {
	return r.Hints != nil && r.Hints.Hint(routeKey(tag)+personalSuffix) != ""
}

// bypass tries the places that have served the name instead of the unreachable one, and those that stand in for it. It leaves no hint.
func (r Route) bypass(ctx context.Context, down int, outage error, try func(Ref) error) (Ref, error) {
	isOffline := errors.Is(outage, ErrOffline) || inContext(ctx).DryRun != 0 // a dry run's errors are less specific
	for i := down + 1; i < len(r.Places); i++ {
		place := r.Places[i]
		isAllowed := r.leadsTo(down, i) || r.StandsIn != nil && r.StandsIn(ctx, r.Places[down:i], place, isOffline)
		if !isAllowed {
			continue
		}
		if err := try(place); !r.IsMissing(place, err) && !IsUnreachable(err) {
			return place, err
		}
		if place.Tag != "" {
			break
		}
	}
	return r.Places[down], outage
}

// sure returns the index of a place that can be used without asking those before it, or -1.
func (r Route) sure() int {
	if r.IsSure == nil {
		return -1
	}
	if r.Places[0].Tag == "" {
		return slices.IndexFunc(r.Places, r.IsSure)
	}
	for i := 1; i < len(r.Places) && (r.IsHosted == nil || !r.IsHosted(r.Places[i-1].Registry)); i++ {
		if r.leadsTo(0, i) && r.IsSure(r.Places[i]) {
			return i
		}
	}
	return -1
}

// leadsTo reports whether the place at one index has served the name after all from another index on were passed over.
func (r Route) leadsTo(from, to int) bool {
	passed := r.passedOver(r.Places[to])
	return !slices.ContainsFunc(r.Places[from:to], func(place Ref) bool {
		return !slices.Contains(passed, repositoryName(place)) || place.Tag != "" && r.isPersonal(place)
	})
}

// remember records that the place at an index has served the name.
func (r Route) remember(i int) {
	place := r.Places[i]
	if r.Hints == nil || r.isPersonal(place) {
		return
	}
	r.addPassedOver(place.Repository(), r.Places[:i])
	if place.Tag == "" {
		return
	}
	if slices.ContainsFunc(r.Places[:i], r.isPersonal) {
		r.Hints.LeaveHint(routeKey(place)+personalSuffix, "yes")
		return
	}
	r.addPassedOver(place, r.Places[:i])
	for k, other := range r.Places {
		switch passed := r.passedOver(other); {
		case k < i && len(passed) > 0: // it no longer has the tag
			r.Hints.LeaveHint(routeKey(other), "")
		case k > i && slices.Contains(passed, repositoryName(place)):
			passed = slices.DeleteFunc(passed, func(name string) bool { return name == repositoryName(place) })
			r.Hints.LeaveHint(routeKey(other), strings.Join(passed, " "))
		}
	}
}

func (r Route) addPassedOver(place Ref, earlier []Ref) {
	if len(earlier) == 0 {
		return
	}
	passed := r.passedOver(place)
	for _, other := range earlier {
		passed = append(passed, repositoryName(other))
	}
	slices.Sort(passed)
	r.Hints.LeaveHint(routeKey(place), strings.Join(slices.Compact(passed), " "))
}

func (r Route) passedOver(place Ref) []string {
	if r.Hints == nil {
		return nil
	}
	return strings.Fields(r.Hints.Hint(routeKey(place)))
}

func (r Route) isPersonal(place Ref) bool { return r.IsPersonal != nil && r.IsPersonal(place) }

func routeKey(place Ref) string { return RouteHint + place.Tagged(place.Tag).String() }

func repositoryName(ref Ref) string { return ref.Registry + "/" + ref.Repo }

// joinNotFound adds to first that ref does not exist either.
func joinNotFound(first error, ref Ref, err error) error {
	switch {
	case first == nil && errors.Is(err, ErrNotFound):
		return err
	case first == nil: // a registry that denies what it does not have
		return fmt.Errorf("%w, treated as %w", err, ErrNotFound)
	}
	return fmt.Errorf("%w, nor has %s", first, ref)
}
