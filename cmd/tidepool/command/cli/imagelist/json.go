package imagelist

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// jsonDocuments returns the values of a file in JSON: one, or one after the other as docker images --format json prints
// them. It returns nil for another file.
func jsonDocuments(text []byte) (all []document) {
	r := newJSONReader(bytes.NewReader(text))
	for r.more() {
		n, err := r.node(0)
		if err != nil {
			return nil
		}
		all = append(all, document{text, 1, n})
	}
	return all
}

const (
	maxJSONDepth = 1000
	jsonChunk    = 64 << 10
)

// jsonReader reads JSON as YAML nodes with line numbers. For the pods of a large cluster, the YAML library takes a minute, and the tokens
// of encoding/json take several times as long as this reader, whose values are slices of the input and whose nodes are reused.
type jsonReader struct {
	eachItem func(*yaml.Node) // if set, it gets the elements of a top-level "items" array, which are valid only during the call

	in      io.Reader
	err     error  // of in
	unread  string // the rest of the last chunk
	line    int
	inItems bool
	nodes   []*yaml.Node
	used    int // of nodes
}

func newJSONReader(in io.Reader) *jsonReader { return &jsonReader{in: in, line: 1} }

// fill appends a chunk to what is unread, and reports whether there was one. Chunks grow with a long value, to copy it only a few times.
func (r *jsonReader) fill() bool {
	if r.err != nil {
		return false
	}
	var text strings.Builder
	size := max(jsonChunk, len(r.unread))
	text.Grow(len(r.unread) + size)
	text.WriteString(r.unread)
	var n int64
	n, r.err = io.CopyN(&text, r.in, int64(size))
	r.unread = text.String()
	return n > 0
}

// more skips white space, and reports whether anything follows.
func (r *jsonReader) more() bool {
	for {
		for i := range len(r.unread) {
			switch r.unread[i] {
			case ' ', '\t', '\r':
			case '\n':
				r.line++
			default:
				r.unread = r.unread[i:]
				return true
			}
		}
		r.unread = ""
		if !r.fill() {
			return false
		}
	}
}

// skip consumes c if it is next.
func (r *jsonReader) skip(c byte) bool {
	if !r.more() || r.unread[0] != c {
		return false
	}
	r.unread = r.unread[1:]
	return true
}

// unexpected returns the error for input that does not continue as wanted. It does not quote the input, which may be a secret.
func (r *jsonReader) unexpected(wanted string) error {
	switch {
	case r.more():
		return fmt.Errorf("expected %s", wanted)
	case r.err != io.EOF:
		return r.err
	}
	return io.ErrUnexpectedEOF
}

func (r *jsonReader) newNode() *yaml.Node {
	if r.used == len(r.nodes) {
		r.nodes = append(r.nodes, &yaml.Node{})
	}
	n := r.nodes[r.used]
	r.used++
	*n = yaml.Node{Kind: yaml.ScalarNode, Line: r.line, Content: n.Content[:0]}
	return n
}

// node reads a value that is nested in depth others.
func (r *jsonReader) node(depth int) (n *yaml.Node, err error) {
	if !r.more() {
		return nil, r.unexpected("a value")
	}
	n = r.newNode()
	switch {
	case depth == maxJSONDepth:
		err = errors.New("it is nested too deeply")
	case r.unread[0] == '"':
		n.Tag = "!!str"
		n.Value, err = r.quoted()
	case r.skip('{'):
		err = r.object(n, depth)
	case r.skip('['):
		err = r.array(n, depth)
	default:
		err = r.literal(n)
	}
	return n, err
}

func (r *jsonReader) object(n *yaml.Node, depth int) error {
	n.Kind = yaml.MappingNode
	n.Style = yaml.FlowStyle
	for !r.skip('}') {
		if len(n.Content) > 0 && !r.skip(',') {
			return r.unexpected("a comma or }")
		}
		key, err := r.node(depth + 1)
		if err != nil {
			return err
		}
		if key.Tag != "!!str" || !r.skip(':') {
			return r.unexpected("a quoted key and a colon")
		}
		if depth == 0 {
			r.inItems = r.eachItem != nil && key.Value == "items"
		}
		value, err := r.node(depth + 1)
		if err != nil {
			return err
		}
		n.Content = append(n.Content, key, value)
	}
	return nil
}

func (r *jsonReader) array(n *yaml.Node, depth int) error {
	n.Kind = yaml.SequenceNode
	n.Style = yaml.FlowStyle
	for isFirst := true; !r.skip(']'); isFirst = false {
		if !isFirst && !r.skip(',') {
			return r.unexpected("a comma or ]")
		}
		used := r.used
		element, err := r.node(depth + 1)
		switch {
		case err != nil:
			return err
		case r.inItems && depth == 1:
			r.eachItem(element)
			r.used = used
		default:
			n.Content = append(n.Content, element)
		}
	}
	return nil
}

// quoted reads a string, and leaves those with escapes or control characters to encoding/json.
func (r *jsonReader) quoted() (string, error) {
	isPlain := true
	for i := 1; ; i++ {
		for i >= len(r.unread) {
			if !r.fill() {
				r.unread = ""
				return "", r.unexpected("a quote")
			}
		}
		switch c := r.unread[i]; {
		case c == '"':
			text := r.unread[:i+1]
			r.unread = r.unread[i+1:]
			if isPlain {
				return text[1:i], nil
			}
			var value string
			err := json.Unmarshal([]byte(text), &value)
			return value, err
		case c == '\\':
			i++
			isPlain = false
		case c < ' ':
			isPlain = false
		}
	}
}

// literal reads a number, true, false or null.
func (r *jsonReader) literal(n *yaml.Node) error {
	const ends = ",:[]{}\" \t\r\n"
	end := strings.IndexAny(r.unread, ends)
	for end < 0 && r.fill() {
		end = strings.IndexAny(r.unread, ends)
	}
	if end < 0 {
		end = len(r.unread)
	}
	text := r.unread[:end]
	r.unread = r.unread[end:]
	switch {
	case text == "null":
		n.Tag = "!!null"
	case slices.Contains([]string{"true", "false"}, text), json.Valid([]byte(text)):
		n.Value = text
	default:
		return r.unexpected("a value")
	}
	return nil
}
