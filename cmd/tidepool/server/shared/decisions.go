package shared

import (
	"context"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// AskForDecisions has the lists of operators' decisions exchanged with a member, and reports whether that is complete. It does not wait.
func (s *Lists) AskForDecisions(member string) (isComplete bool) {
	isComplete = true
	for _, l := range s.decisions() {
		if !l.rounds.hasFinished(member) {
			l.rounds.add(member)
			isComplete = false
		}
	}
	return isComplete
}

// HasDecisions reports whether any other member has sent the lists of operators' decisions since the start.
func (s *Lists) HasDecisions() bool {
	return !slices.ContainsFunc(s.decisions(), func(l anyList) bool { return !l.WasExchanged() })
}

// AwaitApplied waits until this member has acted on the entries that it has received, for at most limit.
func (s *Lists) AwaitApplied(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, l := range s.each() {
		for l.isApplied != nil && !l.isApplied() && ctx.Err() == nil {
			_ = system.Sleep(ctx, 20*time.Millisecond)
		}
	}
}

func (s *Lists) decisions() []anyList {
	return slices.DeleteFunc(s.each(), func(l anyList) bool { return !KindOf(l.name).IsDecision })
}
