// Package accounts reads and changes the files that say who may log in: users with their passwords (htpasswd), groups of
// users, and tokens for programs.
package accounts

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// MaxFile is the size of the largest file that is read: that of about half a million users.
const MaxFile = 64 << 20

// Fault says why a line of a file grants nothing. The other lines hold.
type Fault struct {
	Line int
	Of   string // the user, the group or the token that the line is about; "": that cannot be read
	Err  error
	// Groups are those that a line of a file of groups may be about; none: any.
	Groups []string
}

func (f *Fault) Error() string { return fmt.Sprintf("line %d: %v", f.Line, f.Err) }
func (f *Fault) Unwrap() error { return f.Err }

// Faults are all faults of a file, in the order of its lines.
type Faults []*Fault

// maxListed is how many faults a message has. A file may have as many as lines.
const maxListed = 10

func (f Faults) Error() string {
	var lines []string
	for _, one := range f[:min(len(f), maxListed)] {
		lines = append(lines, one.Error())
	}
	if more := len(f) - len(lines); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n")
}

// Split returns the faults in single lines that err has. other is an error that concerns the file as a whole.
func Split(err error) (lines Faults, other error) {
	if errors.As(err, &lines) {
		return lines, nil
	}
	return nil, err
}

// lines returns the lines of a text file with their numbers, but no empty ones and no comments.
func lines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		n := 0
		for line := range strings.Lines(text) {
			n++
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' && !yield(n, line) {
				return
			}
		}
	}
}

// parse calls add for each line of a text file. The error has the type Faults, unless the file is no text at all.
func parse(file []byte, add func(line string) *Fault) error {
	text, err := textfile.DecodeASCII(file) // one name in an older encoding must not make the others unreadable
	if err != nil {
		return err
	}
	var faults Faults
	for n, line := range lines(string(text)) {
		if fault := add(line); fault != nil {
			fault.Line = n
			faults = append(faults, fault)
		}
	}
	if faults == nil {
		return nil
	}
	return faults
}

// readable returns an error for a text with letters in another encoding than UTF-8. textfile.DecodeASCII has replaced them.
func readable(text string) error {
	if strings.ContainsRune(text, utf8.RuneError) {
		return errors.New("it has letters in an older encoding: save the file as UTF-8")
	}
	return nil
}

// replaceLine returns the text of a file with another line in the place of each one that is chosen. The new line goes to
// the end if none is; with "" the chosen lines are removed. found reports whether there was one.
func replaceLine(file []byte, chosen func(line string) bool, by string) (changed []byte, found bool, err error) {
	text, err := textfile.Decode(file)
	if err != nil && bytes.IndexByte(file, 0) < 0 {
		text, err = file, nil // a name in an older encoding: its bytes stay as they are
	}
	if err != nil {
		return nil, false, err
	}
	var out strings.Builder
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSuffix(line, "\n")
		if trimmed := strings.TrimSpace(line); trimmed != "" && trimmed[0] != '#' && chosen(trimmed) {
			if found || by == "" {
				found = true
				continue
			}
			line, found = by, true
		}
		out.WriteString(line + "\n")
	}
	if !found && by != "" {
		out.WriteString(by + "\n")
	}
	return []byte(out.String()), found, nil
}
