// Package textfile reads text files as people, editors, Windows and spreadsheets save them: with a byte order mark, in
// UTF-16, and with any line ends. A file in a legacy encoding is refused, because its letters could only be guessed.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	utf16 "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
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
	text, err := Decode(b)
	if err != nil && bytes.IndexByte(b, 0) < 0 {
		return Decode(bytes.ToValidUTF8(b, []byte("\uFFFD")))
	}
	return text, err
}

// Decode turns the bytes of a text file into UTF-8 without a byte order mark, with \n at the end of each line.
func Decode(b []byte) ([]byte, error) {
	text, err := toUTF8(b)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n")), nil
}

func toUTF8(b []byte) ([]byte, error) {
	switch {
	case bytes.HasPrefix(b, []byte{0xef, 0xbb, 0xbf}):
		b = b[3:]
	case bytes.HasPrefix(b, []byte{0xff, 0xfe, 0, 0}), bytes.HasPrefix(b, []byte{0, 0, 0xfe, 0xff}):
		return decoded(utf32.UTF32(utf32.LittleEndian, utf32.UseBOM).NewDecoder(), b)
	case bytes.HasPrefix(b, []byte{0xff, 0xfe}), bytes.HasPrefix(b, []byte{0xfe, 0xff}):
		return decoded(utf16.UTF16(utf16.LittleEndian, utf16.UseBOM).NewDecoder(), b)
	case everyOther(b, 1):
		return decoded(utf16.UTF16(utf16.LittleEndian, utf16.IgnoreBOM).NewDecoder(), b)
	case everyOther(b, 0):
		return decoded(utf16.UTF16(utf16.BigEndian, utf16.IgnoreBOM).NewDecoder(), b)
	}
	return b, check(b)
}

// everyOther reports whether b begins as ASCII letters in UTF-16 do, without a byte order mark: each has a zero byte, the
// first of them at the place from.
func everyOther(b []byte, from int) bool {
	if len(b) < 2 || len(b)%2 != 0 {
		return false
	}
	for i, c := range b[:min(len(b), 32)] {
		if (c == 0) != (i%2 == from) {
			return false
		}
	}
	return true
}

func decoded(by transform.Transformer, b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(by, b)
	if err == nil {
		err = check(text)
	}
	return text, err
}

// check refuses what is no text in UTF-8.
func check(b []byte) error {
	if i := bytes.IndexByte(b, 0); i >= 0 {
		return &Error{lineAt(b, i), "this is not a text file: it has a zero byte"}
	}
	for i := 0; i < len(b); {
		r, n := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && n == 1 {
			return &Error{lineAt(b, i), notUTF8(b[i:])}
		}
		i += n
	}
	return nil
}

// notUTF8 is what to say of a text that goes on with b. In Western Europe's letters with an accent stand alone; where two
// such bytes follow each other, it is another of many encodings.
func notUTF8(b []byte) string {
	r := windows1252(b[0])
	if alone := len(b) < 2 || b[1] < utf8.RuneSelf; alone && r != utf8.RuneError && unicode.IsPrint(r) {
		return fmt.Sprintf("not UTF-8, looks like Windows-1252 (the byte 0x%02X is %q there): save the file as UTF-8", b[0], r)
	}
	return fmt.Sprintf("not UTF-8, but an older encoding (the byte 0x%02X): save the file as UTF-8", b[0])
}

// windows1252 returns the letter that a byte from 0x80 on stands for in Western Europe. The library's tables of all such
// encodings would take 90 KB of the program.
func windows1252(b byte) rune {
	if b < 0xa0 {
		return []rune("€\ufffd‚ƒ„…†‡ˆ‰Š‹Œ\ufffdŽ\ufffd\ufffd‘’“”•–—˜™š›œ\ufffdžŸ")[b-0x80]
	}
	return rune(b)
}

func lineAt(b []byte, i int) int {
	before := b[:i]
	return 1 + bytes.Count(before, []byte("\n")) + bytes.Count(before, []byte("\r")) - bytes.Count(before, []byte("\r\n"))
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
