package sim

import (
	"fmt"
	"net/http"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// This file says what one registry answers. The checker looks for an order of all requests in which it would have given the answers
// of the cluster.

// action is what a client asks of a repository.
type action uint8

const (
	pushTag action = iota
	pushIfAbsent
	pushIfMatch
	deleteTag
	deleteDigest
	pullTag
	pullDigest
	listTags
	pushLayer
	pullLayer
	actions // their number
)

func (a action) String() string {
	return [actions]string{"push", "push if absent", "push if match", "delete tag", "delete digest", "pull tag", "pull digest", "list tags",
		"push layer", "pull layer"}[a]
}

func (a action) changes() bool { return a <= deleteDigest || a == pushLayer }

const (
	tagsPerRepo = 3
	maxImages   = 63 // of a repository; they are numbered from 1, and 0 is none
)

// question is a request of a client.
type question struct {
	action
	repo        *repository
	tag         int
	image, over int
}

// reply is what a client was told.
type reply struct {
	status  int
	image   int   // of a pull by tag
	tags    uint8 // of a list, a bit for each
	unknown bool  // a change that may or may not have been made
	member  string
}

// repoState is what a repository has.
type repoState struct {
	tags   [tagsPerRepo]int
	images uint64 // that can be pulled by digest, a bit for each
}

func (s repoState) has(image int) bool { return s.images&(1<<image) != 0 }

// change returns the status of a push or a deletion, and the state after it.
func (s repoState) change(q question) (int, repoState) {
	now := s.tags[q.tag]
	switch q.action {
	case deleteTag:
		if now == 0 {
			return http.StatusNotFound, s
		}
		if q.repo.immutable {
			return http.StatusForbidden, s
		}
		s.tags[q.tag] = 0 // its image stays for a day
		return http.StatusAccepted, s
	case deleteDigest:
		return s.withoutImage(q)
	}
	switch {
	case now != q.image && (q.action == pushIfAbsent && now != 0 || q.action == pushIfMatch && now != q.over):
		return http.StatusPreconditionFailed, s
	case q.repo.immutable && now != 0 && now != q.image:
		return http.StatusForbidden, s
	}
	s.tags[q.tag] = q.image
	s.images |= 1 << q.image
	return http.StatusCreated, s
}

func (s repoState) withoutImage(q question) (int, repoState) {
	if !s.has(q.image) {
		return http.StatusNotFound, s
	}
	if q.repo.immutable && slices.Contains(s.tags[:], q.image) {
		return http.StatusForbidden, s
	}
	for tag, image := range s.tags {
		if image == q.image {
			s.tags[tag] = 0
		}
	}
	s.images &^= 1 << q.image
	return http.StatusAccepted, s
}

// explains reports whether a pull gets this answer.
func (s repoState) explains(q question, a reply) bool {
	switch q.action {
	case pullTag:
		return a.image == s.tags[q.tag]
	case pullDigest:
		return s.has(q.image) == (a.status == http.StatusOK)
	}
	var tags uint8
	for tag, image := range s.tags {
		if image != 0 {
			tags |= 1 << tag
		}
	}
	return a.tags == tags
}

var registryModel = porcupine.Model{
	Init: func() any { return repoState{} },
	Step: func(state, input, output any) (bool, any) {
		s, q, a := state.(repoState), input.(question), output.(reply)
		if !q.changes() {
			return s.explains(q, a), s
		}
		status, next := s.change(q)
		return a.unknown || status == a.status, next // an unknown change that was not made comes after all others
	},
}

// maxExplained is how many requests are shown before the first one that no order explains.
const maxExplained = 25

// explain returns the last requests of the shortest beginning of a history that has no order, or "" if all of it has one.
func explain(history []porcupine.Operation) string {
	switch porcupine.CheckOperationsTimeout(registryModel, history, searchTime) {
	case porcupine.Ok:
		return ""
	case porcupine.Unknown:
		return " the search was given up"
	}
	slices.SortFunc(history, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	n := sort.Search(len(history), func(n int) bool { return !hasOrder(beginning(history, n)) })
	var text strings.Builder
	for i, o := range history[:n] {
		q, a := o.Input.(question), o.Output.(reply)
		if i >= n-maxExplained || a.unknown {
			fmt.Fprintf(&text, "\n%12v  %s: %v t%d image %d over %d -> %d image %d tags %03b", time.Duration(o.Call), a.member, q.action, q.tag,
				q.image, q.over, a.status, a.image, a.tags)
		}
	}
	return text.String()
}

// beginning returns the first n requests of a history, and the changes that began before these had ended.
func beginning(history []porcupine.Operation, n int) []porcupine.Operation {
	part, end := slices.Clone(history[:n]), int64(0)
	for _, o := range part {
		if !o.Output.(reply).unknown {
			end = max(end, o.Return)
		}
	}
	for _, o := range history[n:] {
		if o.Call <= end && o.Input.(question).changes() {
			o.Output, o.Return = reply{unknown: true}, never
			part = append(part, o)
		}
	}
	return part
}

// never is the end of a change whose answer is not known.
const never = int64(1000 * time.Hour)

// searchTime limits the search, which takes very long if many changes have no known answer. Then it has found no order.
const searchTime = 10 * time.Second

func hasOrder(history []porcupine.Operation) bool {
	return porcupine.CheckOperationsTimeout(registryModel, history, searchTime) == porcupine.Ok
}
