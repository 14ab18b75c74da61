package imagelist

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v4"
)

// JSON of Kubernetes objects is read as a stream, so there the limits of a file apply to each object.
const (
	maxSize   = 16 << 20    // bytes of a file
	maxValues = maxSize / 8 // lines and values of a file; a parsed one takes hundreds of bytes
	maxName   = 1 << 10     // bytes of an image's name or link

	maxErrors  = 20  // that are printed
	maxNotes   = 200 // that are printed
	maxMessage = 600 // bytes of each
)

// countValues estimates the lines and values of a text, without parsing it.
func countValues(text []byte) (n int) {
	for _, start := range []string{"\n", ",", "[", "{", "- "} {
		n += bytes.Count(text, []byte(start))
	}
	return n
}

// budget is how many more bytes a file may repeat: through aliases, build arguments, or a name with many tags. Without it, a small file could
// take any amount of time and memory.
type budget int64

// spend reports whether the budget allows for a text of this size so many times. After false, the file is rejected.
func (b *budget) spend(size, times int) bool {
	if *b >= 0 {
		*b -= budget(size) * budget(times)
	}
	return *b >= 0
}

// spendOnAliases pays for the aliases below n. The search follows one to its scalar, or to the scalars of its mapping.
func (b *budget) spendOnAliases(n *yaml.Node) bool {
	const perValue = 32
	if n.Alias != nil {
		b.spend(len(n.Alias.Value), 1)
		for _, c := range n.Alias.Content {
			b.spend(perValue+len(cmp.Or(c.Alias, c).Value), 1)
		}
	}
	for i := 0; i < len(n.Content) && *b >= 0; i++ {
		b.spendOnAliases(n.Content[i])
	}
	return *b >= 0
}

// entries returns the entries of n, if the budget allows for a name before each.
func (b *budget) entries(name string, n *yaml.Node) []*yaml.Node {
	if !b.spend(len(name), len(n.Content)) {
		return nil
	}
	return n.Content
}

// keyEnd returns as much of a key as tells its meaning. The key is examined again for every value below it.
func keyEnd(key string) string { return key[max(0, len(key)-256):] }

// messages has the first few messages of a kind, and counts all.
type messages struct {
	first []string
	count int
}

// add calls text only if the message is among the first few.
func (m *messages) add(most int, text func() string) {
	if m.count++; m.count <= most {
		m.first = append(m.first, text())
	}
}

func (m *messages) lines() []string {
	if more := m.count - len(m.first); more > 0 {
		return append(m.first, fmt.Sprintf("and %d more", more))
	}
	return m.first
}

// abridged cuts the middle out of a long message, because its end says what to do.
func abridged(text string) string {
	if len(text) <= maxMessage {
		return text
	}
	return strings.ToValidUTF8(text[:maxMessage/2]+"…"+text[len(text)-maxMessage/2:], "")
}
