package feature

import (
	"context"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// ClusterStatus is a feature whose Status needs answers from the other members. Each member gets the questions of all features in one request.
type ClusterStatus interface{ StatusQuestions() shared.Questions }

type statusAnswersKey struct{}

// WithStatusAnswers returns the context for Status.
func WithStatusAnswers(ctx context.Context, b *shared.Batch) context.Context {
	return context.WithValue(ctx, statusAnswersKey{}, b)
}

// StatusAnswers waits for the answers to one of the StatusQuestions. It returns them by member, and the members that gave none.
func StatusAnswers[A any](ctx context.Context, path string) (answers map[string]A, silent []string) {
	return ctx.Value(statusAnswersKey{}).(*shared.Batch).Answers[A](path)
}

// SilentForStatus returns the members that have not answered the StatusQuestions, so that a feature does not wait for them again.
func SilentForStatus(ctx context.Context) []string {
	if b, ok := ctx.Value(statusAnswersKey{}).(*shared.Batch); ok {
		return b.Silent()
	}
	return nil
}
