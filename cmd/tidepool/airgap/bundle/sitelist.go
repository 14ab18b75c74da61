package bundle

import (
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// SiteList says that the images of a bundle are all that a site should have by this list. One signer may have several lists.
type SiteList struct {
	Name   string   `json:"name"`
	Number int64    `json:"number"`           // a later list of this name has a higher one
	Absent []string `json:"absent,omitempty"` // images or ranges of the list that could not be exported; the site keeps what it has of them
}

// IsOlder reports whether other has a later list of the same name and signer.
func (l *List) IsOlder(other *List) bool {
	return l.Site != nil && other.Site != nil && l.Signer == other.Signer && l.Site.Name == other.Site.Name && l.Site.Number < other.Site.Number
}

// maxListName is the length of the longest name of a list, in characters.
const maxListName = 100

// ListName returns the name of a list as it is compared: spaces and the forms of letters do not count.
func ListName(text string) (string, error) {
	name := norm.NFC.String(strings.Join(strings.Fields(text), " "))
	switch {
	case name == "":
		return "", errors.New("the list needs a name, as in --list plant-3")
	case !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }):
		return "", errors.New("the name of a list may contain only letters, digits, spaces and punctuation")
	case utf8.RuneCountInString(name) > maxListName:
		return "", errors.New("the name of a list may have at most " + strconv.Itoa(maxListName) + " characters")
	}
	return name, nil
}

// NumberAt returns the number of a list that is written at a time, as 20261231235959.
func NumberAt(t time.Time) int64 {
	n, _ := strconv.ParseInt(t.UTC().Format("20060102150405"), 10, 64) // it has only digits
	return n
}
