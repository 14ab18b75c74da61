package keyed

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Encode returns entries of a list as text, one a line.
func (*List[E]) Encode(entries []E) []byte {
	var text bytes.Buffer
	for _, e := range entries {
		line, _ := encode(e) // a list takes only what can be encoded
		text.Write(line)
	}
	return text.Bytes()
}

// Decode is the reverse of Encode. A line that cannot be used costs only itself; the error names the first one, and their number.
func (*List[E]) Decode(text []byte) (entries []E, err error) {
	n, wrong := 0, 0
	for line := range bytes.Lines(text) {
		n++
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		e, failed := decode[E](line)
		if failed == nil {
			failed = e.Check()
		}
		if failed == nil {
			entries = append(entries, e)
			continue
		}
		wrong++
		if err == nil {
			err = fmt.Errorf("line %d: %w", n, failed)
		}
	}
	if wrong > 1 {
		err = fmt.Errorf("%w; %d lines cannot be used", err, wrong)
	}
	return entries, err
}

// Lined is an entry that has a form of its own in place of JSON. A line includes its end.
type Lined[E any] interface {
	Line() []byte
	Parse(line []byte) (E, error)
}

func encode[E any](e E) ([]byte, error) {
	if own, is := any(e).(Lined[E]); is {
		return own.Line(), nil
	}
	text, err := json.Marshal(e)
	return append(text, '\n'), err
}

func decode[E any](line []byte) (e E, err error) {
	if own, is := any(e).(Lined[E]); is {
		return own.Parse(line)
	}
	err = json.Unmarshal(line, &e)
	return e, err
}
