package pins

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

func TestManyQuestionsTakeOneRequestOrOneEachAtAnOlderMember(t *testing.T) {
	member := http.NewServeMux()
	serveQuestions(member, purgePath, func(_ context.Context, questions []int) (answers []int, err error) {
		for _, q := range questions {
			answers = append(answers, -q)
		}
		return answers, nil
	})
	for isOlder, wantRequests := range map[bool]int{false: 1, true: 3} {
		requests := 0
		got, err := askMany[int](purgePath, []int{1, 2, 3}, func(path string, question, answer any) error {
			if isOlder && strings.HasSuffix(path, many) {
				return shared.ErrUnknownQuestion
			}
			requests++
			body, _ := json.Marshal(question)
			w := httptest.NewRecorder()
			member.ServeHTTP(w, httptest.NewRequest(http.MethodPost, path, bytes.NewReader(body)))
			return json.Unmarshal(w.Body.Bytes(), answer)
		})
		if err != nil || !slices.Equal(got, []int{-1, -2, -3}) || requests != wantRequests {
			t.Errorf("older: %t: got %v and %v with %d requests, want three answers with %d", isOlder, got, err, requests, wantRequests)
		}
	}
}
