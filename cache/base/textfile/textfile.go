// Package textfile reads text files as people, editors, Windows and spreadsheets save them: in UTF-8, or in UTF-16 with a byte order mark,
// and with any line ends. A file in a legacy encoding is rejected, because its letters could only be guessed.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Error says why a file cannot be read as text, and in which line.
type Error struct {
	Line int // from 1
	What string
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %s", e.Line, e.What) }

// ReadAll reads at most so many bytes. It rejects a larger file without reading it.
func ReadAll(r io.Reader, most int64) ([]byte, error) {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > most {
			return nil, &TooLarge{most}
		}
	}
	b, err := io.ReadAll(io.LimitReader(r, most+1))
	if err != nil {
		return nil, err
	}
	if int64(len(b)) > most {
		return nil, &TooLarge{most}
	}
	return b, nil
}

// maxSize is ample for a password, a token, a key, certificates or another program's settings.
const maxSize = 16 << 20

// Read is ReadFile for such a file.
func Read(name string) ([]byte, error) { return ReadFile(name, maxSize) }

// ReadFile reads a file of at most so many bytes.
func ReadFile(name string, most int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := ReadAll(f, most)
	if _, isTooLarge := errors.AsType[*TooLarge](err); isTooLarge {
		err = fmt.Errorf("%s: %w", name, err)
	}
	return b, err
}

// TooLarge says that a file has more bytes than it may have.
type TooLarge struct{ Most int64 }

func (e *TooLarge) Error() string {
	return "it is larger than the limit of " + humanize.IBytes(uint64(e.Most)) + ": check that it is the right file"
}

// DecodeASCII is Decode for a text of which only ASCII letters count. Others may be in a legacy encoding, as in a comment,
// and are replaced.
func DecodeASCII(b []byte) ([]byte, error) {
	text, err := decode(b)
	return bytes.ToValidUTF8(text, []byte("\uFFFD")), err
}

// Decode turns the bytes of a text file into UTF-8 without a byte order mark, with \n at the end of each line.
func Decode(b []byte) ([]byte, error) {
	text, err := decode(b)
	n := 0
	for line := range bytes.Lines(text) {
		if n++; !utf8.Valid(line) {
			return nil, &Error{n, "not UTF-8, but an older encoding: save the file as UTF-8"}
		}
	}
	return text, err
}

func decode(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	if before, _, ok := bytes.Cut(text, []byte{0}); ok {
		return nil, &Error{1 + bytes.Count(before, []byte("\n")), "this is not a text file: it has a zero byte; if it is text, save it as UTF-8"}
	}
	return bytes.ReplaceAll(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), []byte("\r"), []byte("\n")), err
}

// Secret is what a file holds that has a password or a token. The line ends behind it do not count. Its letters may be in
// a legacy encoding: then they stay as they are.
func Secret(b []byte) string {
	text, err := Decode(b)
	if err != nil {
		text = b
	}
	return string(bytes.TrimRight(text, "\r\n"))
}
