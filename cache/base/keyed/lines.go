package keyed

import (
	"bytes"
	"encoding/json"
	"fmt"
)

// Encode returns entries of a list as text, one a line.
func (*list[E]) Encode(entries []E) []byte {
	var text bytes.Buffer
	for _, e := range entries {
		line, _ := encode(e) // a list takes only what can be encoded
		text.Write(line)
	}
	return text.Bytes()
}

// Decode is the reverse of Encode. A line that cannot be used costs only itself; the error names the first one, and their number.
func (*list[E]) Decode(text []byte) (entries []E, err error) {
	var d decoder[E]
	for line := range bytes.Lines(text) {
		d.add(line)
	}
	return d.entries, d.damage()
}

// decoder collects the entries of lines, and counts the unusable ones.
type decoder[E Entry[E]] struct {
	entries         []E
	lines, unusable int
	firstError      error
}

func (d *decoder[E]) add(line []byte) {
	d.lines++
	if len(bytes.TrimSpace(line)) == 0 {
		return
	}
	e, err := decode[E](line)
	if err == nil {
		err = e.Check()
	}
	if err == nil {
		d.entries = append(d.entries, e)
		return
	}
	d.unusable++
	if d.firstError == nil {
		d.firstError = fmt.Errorf("line %d: %w", d.lines, err)
	}
}

func (d *decoder[E]) damage() error {
	if d.unusable > 1 {
		return fmt.Errorf("%w; %d lines cannot be used", d.firstError, d.unusable)
	}
	return d.firstError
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
