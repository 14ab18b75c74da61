package shared

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"
)

// BatchPath is where a member answers several questions in one response.
const BatchPath = "/batch"

// Questions are the questions of a batch, by their paths.
type Questions map[string]any

// batch is the request for BatchPath. The response has the answers by their paths.
type batch struct {
	Questions map[string]json.RawMessage `json:"questions"`
	Within    time.Duration              `json:"within"` // slower answers are left out, so that they do not cost the others
}

type answersByPath = map[string]json.RawMessage

// Batch is a set of questions on its way to all other members.
type Batch struct {
	done    chan struct{}
	answers map[string]answersByPath // by member
	silent  []string
}

// AskBatch sends some questions to all other members, in one request for each. It does not wait for the answers.
func AskBatch(ctx context.Context, members Members, limit time.Duration, questions Questions) *Batch {
	request := batch{Questions: map[string]json.RawMessage{}, Within: limit * 4 / 5}
	for path, question := range questions {
		request.Questions[path], _ = json.Marshal(question) // questions have only plain fields
	}
	b := &Batch{done: make(chan struct{})}
	go func() {
		defer close(b.done)
		b.answers, b.silent = Gather(ctx, members, limit, func(ctx context.Context, member string, answers *answersByPath) error {
			return members.Ask(ctx, member, BatchPath, request, answers)
		})
	}()
	return b
}

// Silent waits for the batch, and returns the members that have not responded at all.
func (b *Batch) Silent() []string {
	<-b.done
	return slices.Clone(b.silent)
}

// Answers waits for the batch. It returns the answers to one question by member, and the members that gave none.
func (b *Batch) Answers[A any](path string) (answers map[string]A, silent []string) {
	answers, silent = map[string]A{}, b.Silent()
	for member, all := range b.answers {
		var a A
		if json.Unmarshal(all[path], &a) == nil {
			answers[member] = a
		} else {
			silent = append(silent, member)
		}
	}
	return answers, Union(silent)
}

// AnswerBatch returns the handler for BatchPath. routes answers the single questions.
func AnswerBatch(routes http.Handler) http.HandlerFunc {
	return Answer(func(ctx context.Context, b batch) (answersByPath, error) {
		return b.collect(ctx, func(ctx context.Context, path string, question json.RawMessage) (json.RawMessage, error) {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(question))
			if err != nil {
				return nil, err
			}
			res := bufferedResponse{header: http.Header{}, status: http.StatusOK}
			if routes.ServeHTTP(&res, req); res.status != http.StatusOK {
				return nil, errors.New(res.String())
			}
			return res.Bytes(), nil
		}), nil
	})
}

// collect asks all questions concurrently, and returns the answers that come in time.
func (b batch) collect(ctx context.Context, ask func(ctx context.Context, path string, question json.RawMessage) (json.RawMessage, error),
) answersByPath {
	ctx, cancel := context.WithTimeout(ctx, b.Within)
	defer cancel()
	var arrived sync.Map
	var asking sync.WaitGroup
	for path, question := range b.Questions {
		asking.Go(func() {
			if answer, err := ask(ctx, path, question); err == nil {
				arrived.Store(path, answer)
			}
		})
	}
	go func() {
		asking.Wait()
		cancel()
	}()
	<-ctx.Done()
	answers := answersByPath{}
	for path, answer := range arrived.Range {
		answers[path.(string)] = answer.(json.RawMessage)
	}
	return answers
}

type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (r *bufferedResponse) Header() http.Header    { return r.header }
func (r *bufferedResponse) WriteHeader(status int) { r.status = status }
