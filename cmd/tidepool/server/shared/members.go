// Package shared keeps lists the same at all members of a cluster, and at all servers with one bucket. It also has what features need
// to ask other members and to answer them.
package shared

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Members are the other members of a cluster.
type Members interface {
	// Self returns the name of this member; "": it is in no cluster.
	Self() string
	// Others returns the names of those that are there now.
	Others() []string
	// Changed returns a channel that is closed when they change.
	Changed() <-chan struct{}
	// Ask posts a question to one of them, and decodes its answer.
	Ask(ctx context.Context, member, path string, question, answer any) error
	// Each calls ask for all of them at the same time. It returns those for which that fails within the limit, and those that are away.
	Each(ctx context.Context, limit time.Duration, ask func(ctx context.Context, member string) error) (silent []string)
}

// ErrUnknownQuestion means that a member runs an earlier version, which does not know a question.
var ErrUnknownQuestion = errors.New("it runs an earlier version, which does not support this request")

// Gather calls ask for all members at the same time. It returns their answers by their names, and the members that gave none.
func Gather[A any](ctx context.Context, members Members, limit time.Duration, ask func(ctx context.Context, member string, answer *A) error,
) (answers map[string]A, silent []string) {
	var mu sync.Mutex
	answers = map[string]A{}
	return answers, members.Each(ctx, limit, func(ctx context.Context, member string) error {
		var a A
		if err := ask(ctx, member, &a); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		answers[member] = a
		return nil
	})
}

// AskAll is Gather with the same question for all members.
func AskAll[A any](ctx context.Context, members Members, limit time.Duration, path string, question any) (map[string]A, []string) {
	return Gather(ctx, members, limit, func(ctx context.Context, member string, a *A) error {
		return members.Ask(ctx, member, path, question, a)
	})
}

// Union returns the names that some lists have, sorted.
func Union(lists ...[]string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(lists...))))
}

// AskAny asks all members at the same time, and returns the first answer that is not zero.
func AskAny[A comparable](ctx context.Context, members Members, limit time.Duration, path string, question any) (first A) {
	ctx, found := context.WithCancel(ctx)
	defer found()
	var once sync.Once
	members.Each(ctx, limit, func(ctx context.Context, member string) error {
		var a, zero A
		err := members.Ask(ctx, member, path, question, &a)
		if err == nil && a != zero {
			once.Do(func() { first = a })
			found()
		}
		return err
	})
	return first
}

// maxQuestion is enough for a list of a hundred thousand entries.
const maxQuestion = 64 << 20

// Answer returns a handler for another member's question.
func Answer[Q, A any](answer func(context.Context, Q) (A, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		var q Q
		if err := json.NewDecoder(io.LimitReader(req.Body, maxQuestion)).Decode(&q); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		a, err := answer(req.Context(), q)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(a) // an error means that the other member has left
	}
}
