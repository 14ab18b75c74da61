package shared

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatchHasWhatEachMemberCanAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		for _, name := range []string{"current", "slow", "silent"} {
			routes := http.NewServeMux()
			routes.Handle("POST /double", Answer(func(_ context.Context, x int) (int, error) { return 2 * x, nil }))
			routes.Handle("POST /name", Answer(func(context.Context, struct{}) (string, error) {
				if name == "slow" {
					time.Sleep(time.Minute)
				}
				return name, nil
			}))
			routes.Handle("POST "+BatchPath, AnswerBatch(routes))
			n.members[name] = routes
		}
		n.cut["silent"] = true
		began := time.Now()
		b := AskBatch(t.Context(), view{n, "self"}, time.Second, Questions{"/double": 21, "/name": struct{}{}})
		doubles, _ := b.Answers[int]("/double")
		if want := (map[string]int{"current": 42, "slow": 42}); !maps.Equal(doubles, want) || time.Since(began) > time.Second {
			t.Errorf("got %v after %v, want %v within the limit", doubles, time.Since(began), want)
		}
		names, silent := b.Answers[string]("/name")
		if len(names) != 1 || !slices.Equal(silent, []string{"silent", "slow"}) || !slices.Equal(b.Silent(), []string{"silent"}) {
			t.Errorf("got %v, no answer from %v and no response from %v", names, silent, b.Silent())
		}
		time.Sleep(time.Minute)
	})
}
