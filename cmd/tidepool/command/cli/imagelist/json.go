package imagelist

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v4"
)

// jsonDocuments returns the values of a file in JSON: one, or one after the other as docker images --format json prints
// them. It returns nil for another file.
func jsonDocuments(text []byte) (all []document) {
	r := newJSONReader(bytes.NewReader(text))
	for {
		n, err := r.node(0)
		if err == io.EOF {
			return all
		} else if err != nil {
			return nil
		}
		all = append(all, document{text, 1, n})
	}
}

const maxJSONDepth = 1000

// jsonReader reads JSON as YAML nodes with line numbers. For the pods of a large cluster, the YAML library takes a minute.
type jsonReader struct {
	eachItem func(*yaml.Node) // if set, it gets the elements of a top-level "items" array, which are then left out

	decoder *jsontext.Decoder
	ahead   bytes.Buffer // what the decoder has read beyond the last token
	line    int
	values  int // that are held
	inItems bool
}

func newJSONReader(in io.Reader) *jsonReader {
	r := &jsonReader{line: 1}
	r.decoder = jsontext.NewDecoder(io.TeeReader(in, &r.ahead), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return r
}

// token returns the next token, and advances the line to it or to the syntax error.
func (r *jsonReader) token() (jsontext.Token, error) {
	from := r.decoder.InputOffset()
	token, err := r.decoder.ReadToken()
	to := r.decoder.InputOffset()
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		to, err = max(from, syntax.ByteOffset), syntax.Err
	}
	r.line += bytes.Count(r.ahead.Next(int(to-from)), []byte("\n"))
	return token, err
}

// node reads a value that is nested in depth others. It returns nil at the end of the enclosing object or array. The error is io.EOF only
// between documents.
func (r *jsonReader) node(depth int) (*yaml.Node, error) {
	token, err := r.token()
	switch {
	case err != nil || r.decoder.StackDepth() < depth:
		return nil, err
	case depth == maxJSONDepth:
		return nil, errors.New("it is nested too deeply")
	case r.values == maxValues:
		return nil, fmt.Errorf("it has more than %d values", maxValues)
	}
	r.values++
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: r.line}
	switch token.Kind() {
	case jsontext.KindBeginObject:
		n.Kind, n.Style = yaml.MappingNode, yaml.FlowStyle
		err = r.children(n, depth)
	case jsontext.KindBeginArray:
		n.Kind, n.Style = yaml.SequenceNode, yaml.FlowStyle
		err = r.children(n, depth)
	case jsontext.KindString:
		n.Tag, n.Value = "!!str", token.String()
	case jsontext.KindNull:
		n.Tag = "!!null"
	default:
		n.Value = token.String() // as written, because the tag 1.20 is not 1.2
	}
	return n, err
}

func (r *jsonReader) children(n *yaml.Node, depth int) error {
	for {
		child, err := r.node(depth + 1)
		switch {
		case child == nil || err != nil:
			return err
		case r.inItems && depth == 1 && n.Kind == yaml.SequenceNode:
			r.eachItem(child)
			continue
		case depth == 0:
			r.inItems = r.eachItem != nil && len(n.Content)%2 == 0 && child.Value == "items"
		}
		n.Content = append(n.Content, child)
	}
}
