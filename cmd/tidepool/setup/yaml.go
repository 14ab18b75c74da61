package setup

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/deploy"
)

// registriesYAML is k3s's file. It is edited as a syntax tree, so that its comments and the order of its keys stay.
type registriesYAML struct{ to deploy.Server }

// merge puts the server before others: k3s asks them in their order.
func (r registriesYAML) merge(text string) (string, error) {
	_, ours := deploy.Client("k3s", r.to)
	want, _, err := readYAML(ours)
	if err != nil {
		return "", err
	}
	f := newYAML(text, r.to.Address)
	if f.prune(want); f.doc == nil {
		ours = strings.ReplaceAll(ours, "\n", newline(text))
		if _, _, err := readYAML(ended(f.text) + ours); err != nil { // nothing can follow an explicit null, or several empty documents
			f.text = strings.Join(comment.FindAllString(ended(f.text), -1), "")
		}
		f.become(ended(f.text)+ours, want)
		return f.text, f.err
	}
	fallbacks, hasRewrite := fallbacksOfAll(f.said, r.to.Address)
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(at(want, []string{"mirrors"})))) {
		path := []string{"mirrors", name, "endpoint"}
		if _, exists := at(f.said, path[:1])[name]; !exists && !hasRewrite { // k3s ignores "*" for a registry with its own entry
			for _, url := range slices.Backward(fallbacks) {
				f.add(path, fmt.Sprint(url), true)
			}
		}
		urls, _ := listAt(want, path)
		f.add(path, urls[0].(string), true)
	}
	if r.to.CA != "" {
		f.add(caPath(r.to.Address), deploy.CAFile("k3s", r.to), false)
	}
	return f.text, f.err
}

var comment = regexp.MustCompile(`#.*\n`)

// fallbacksOfAll returns the endpoints of the mirror "*" other than the server at address, and whether they need a rewrite.
func fallbacksOfAll(said map[string]any, address string) (urls []any, hasRewrite bool) {
	urls, _ = listAt(said, []string{"mirrors", "*", "endpoint"}) // prune reports errors
	urls = slices.DeleteFunc(slices.Clone(urls), func(url any) bool { return isAt(url, address) })
	return urls, len(urls) > 0 && len(at(said, []string{"mirrors", "*", "rewrite"})) > 0
}

// isAt reports whether an endpoint is one of the server at address.
func isAt(url any, address string) bool {
	return strings.HasPrefix(fmt.Sprint(url)+"/", urlOf(address)+"/")
}

// remove takes out the keys too under which nothing else is.
func (registriesYAML) remove(text, address string) (string, error) {
	f := newYAML(text, address)
	before := f.said
	f.prune(nil)
	fallbacks, hasRewrite := fallbacksOfAll(f.said, address)
	for _, name := range slices.Sorted(maps.Keys(at(f.said, []string{"mirrors"}))) {
		path := []string{"mirrors", name}
		wasOurs := name != "*" && !reflect.DeepEqual(at(before, path), at(f.said, path))
		if wasOurs && !hasRewrite && reflect.DeepEqual(at(f.said, path), map[string]any{"endpoint": fallbacks}) { // only the copy of "*" is left
			f.removeKey(path)
		}
	}
	path := caPath(address)
	if at(f.said, path[:3])[path[3]] == deploy.CAFile("k3s", deploy.Server{Address: address}) {
		f.removeKey(path)
	}
	return f.text, f.err
}

// caPath is where the file has the authority that k3s trusts for the server at address.
func caPath(address string) []string {
	return []string{"configs", deploy.Server{Address: address}.HostPort(), "tls", "ca_file"}
}

// yamlFile is a text that is changed step by step. That it then says what it should, and nothing else, is proven by reading
// it again. After an error it stays as it is.
type yamlFile struct {
	text    string
	said    map[string]any // what text says
	doc     *yaml.Node     // nil: it says nothing
	address string         // of the server
	err     error
}

func newYAML(text, address string) *yamlFile {
	f := &yamlFile{text: text, address: address}
	f.said, f.doc, f.err = readYAML(text)
	return f
}

// become makes text the file's, if it says want.
func (f *yamlFile) become(text string, want map[string]any) {
	if f.err != nil {
		return
	}
	said, doc, err := readYAML(text)
	if err != nil || len(said)+len(want) > 0 && !reflect.DeepEqual(said, want) {
		f.err = fmt.Errorf("its formatting cannot be changed safely: manually add or remove %s in its mirrors, as `tidepool setup k3s` shows",
			urlOf(f.address))
		return
	}
	f.text, f.said, f.doc = text, said, doc
}

// save makes the edited tree the file's text, if it says want. Through an anchor, an edit could have changed other values too.
func (f *yamlFile) save(want map[string]any) {
	text, _ := yaml.Dump(f.doc, yaml.WithIndent(2), yaml.WithCompactSeqIndent(false), yaml.WithLineWidth(-1)) // become checks the result
	if len(want) == 0 {
		text = []byte(commentsOf(f.doc))
	}
	f.become(strings.ReplaceAll(string(text), "\n", newline(f.text)), want)
}

// drop removes n entries from a mapping or a list. Their comments move to the end of the file.
func (f *yamlFile) drop(from *yaml.Node, i, n int) {
	if i >= 0 && i+n <= len(from.Content) {
		f.doc.FootComment = strings.TrimSpace(commentsOf(from.Content[i:i+n]...) + f.doc.FootComment)
		from.Content = slices.Delete(from.Content, i, i+n)
	}
}

// prune takes the server out of the mirrors, but where keep has it too.
func (f *yamlFile) prune(keep map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(at(f.said, []string{"mirrors"}))) {
		path := []string{"mirrors", name, "endpoint"}
		urls, err := listAt(f.said, path)
		f.err = cmp.Or(f.err, err)
		kept, _ := listAt(keep, path)
		for _, u := range urls {
			if u := strings.TrimSuffix(fmt.Sprint(u), "/"); isAt(u, f.address) && !slices.Contains(kept, any(u)) {
				f.removeURL(path, u)
			}
		}
	}
}

// add has the key at path say value, unless it says something already; or puts value first into the list there.
func (f *yamlFile) add(path []string, value string, inList bool) {
	want := any(value)
	if inList {
		urls, err := listAt(f.said, path)
		f.err = cmp.Or(f.err, err)
		if indexURL(urls, value) >= 0 {
			return
		}
		want = append([]any{value}, urls...)
	} else if at(f.said, path[:len(path)-1])[path[len(path)-1]] != nil {
		return
	}
	if f.err != nil {
		return
	}
	item := yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: value}
	if n := descend(f.doc, path, yaml.SequenceNode); inList {
		n.Content = slices.Insert(n.Content, 0, &item)
	} else {
		*n = item
	}
	f.save(with(f.said, path, want))
}

func indexURL(urls []any, url string) int {
	return slices.IndexFunc(urls, func(u any) bool { return strings.TrimSuffix(fmt.Sprint(u), "/") == url })
}

// removeURL takes url out of the list at path.
func (f *yamlFile) removeURL(path []string, url string) {
	urls, _ := listAt(f.said, path) // which has it
	if len(urls) == 1 {
		f.removeKey(path)
		return
	}
	i := indexURL(urls, url)
	f.drop(descend(f.doc, path, yaml.SequenceNode), i, 1)
	f.save(with(f.said, path, slices.Delete(slices.Clone(urls), i, i+1)))
}

// removeKey takes out the key at path, and those above it that have nothing else.
func (f *yamlFile) removeKey(path []string) {
	for n := len(path) - 1; n > 0 && len(at(f.said, path[:n])) == 1; n-- {
		path = path[:n]
	}
	parent := descend(f.doc, path[:len(path)-1], yaml.MappingNode)
	f.drop(parent, keyIndex(parent, path[len(path)-1]), 2)
	f.save(with(f.said, path, nil))
}
