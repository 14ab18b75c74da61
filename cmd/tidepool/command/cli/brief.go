package cli

import (
	"fmt"
	"io"
	"regexp"
	"time"
)

var (
	fullDigest = regexp.MustCompile(`(sha(?:256|512):[0-9a-f]{12})[0-9a-f]{52,}`)
	// timestamp matches a time as the server writes it in messages, with the word before it and a relative time after it.
	timestamp = regexp.MustCompile(`(?:\b(at|until|since) )?(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ)(?: \(in \w+\))?`)
)

// brief returns a cell with short digests and relative times.
func (t Terminal) brief(cell any) string {
	switch c := cell.(type) {
	case time.Time:
		return t.Relative(c)
	case Day:
		return t.Relative(time.Time(c))
	case Verbatim:
		return exactText(c)
	}
	return t.Brief(exactText(cell))
}

// Brief returns a text with short digests and relative times.
func (t Terminal) Brief(text string) string {
	text = fullDigest.ReplaceAllString(text, "$1")
	return timestamp.ReplaceAllStringFunc(text, func(match string) string {
		parts := timestamp.FindStringSubmatch(match)
		at, err := time.Parse(time.RFC3339, parts[2])
		switch word := parts[1]; {
		case err != nil:
			return match
		case word == "since" && !at.After(t.Now), word == "until" && at.After(t.Now):
			return "for " + Roughly(at.Sub(t.Now))
		case word == "since", word == "until":
			return word + " " + t.Relative(at)
		}
		return t.Relative(at)
	})
}

// When returns a time for a sentence: relative on a terminal, and otherwise its minute.
func When(out io.Writer, at time.Time) string {
	if terminal, ok := TerminalOf(out); ok {
		return terminal.Relative(at)
	}
	return Minute(at)
}

// Relative returns a time as "5m ago" or "in 2h30m".
func (t Terminal) Relative(at time.Time) string {
	switch d := at.Sub(t.Now); {
	case d.Abs() < time.Second:
		return "just now"
	case d < 0:
		return Roughly(d) + " ago"
	default:
		return "in " + Roughly(d)
	}
}

// Roughly returns the length of a duration in its largest unit. The next unit is added where it makes a large difference.
func Roughly(d time.Duration) string {
	const day = 24 * time.Hour
	switch d = d.Abs(); {
	case d < time.Minute:
		return fmt.Sprintf("%ds", d/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 10*time.Hour && d%time.Hour >= time.Minute:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/day)
}
