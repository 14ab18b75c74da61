package imagelist

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

var (
	jsonObjectStart = regexp.MustCompile(`^\s*\{\s*"`)
	apiVersionKey   = regexp.MustCompile(`"apiVersion"\s*:`)
	listStart       = regexp.MustCompile(`^\s*\{\s*"items"\s*:`)
)

// isKubernetesJSON reports whether a text is, or begins as, JSON of Kubernetes objects. The keys may have any order.
func isKubernetesJSON(text []byte) bool {
	return listStart.Match(text) || jsonObjectStart.Match(text) && apiVersionKey.Match(text)
}

// streamObjects reads JSON of Kubernetes objects, and holds one object in memory at a time.
func (l *List) streamObjects(in io.Reader) error {
	limited := &io.LimitedReader{R: in, N: maxSize + 1}
	r := newJSONReader(limited)
	r.eachItem = func(item *yaml.Node) {
		l.addFindings(l.searchObject(item))
		if l.budget >= 0 {
			limited.N, l.budget, r.values = maxSize+1, maxSize, 0
		}
	}
	for {
		root, err := r.node(0)
		switch {
		case limited.N == 0:
			return fmt.Errorf("%s:%d: an object is larger than %d MiB", l.file, r.line, maxSize>>20)
		case err == io.EOF:
			return nil
		case err != nil:
			return fmt.Errorf("%s:%d: the list of Kubernetes objects is truncated or invalid: %w", l.file, r.line, err)
		}
		r.eachItem(root)
	}
}

// searchObject returns the images of a Kubernetes object or list, and records the digests of pods and the platforms of nodes. It
// recognizes objects by their fields too, because the items of the API server's lists do not state their kind.
func (l *List) searchObject(object *yaml.Node) []finding {
	s := &imageSearch{budget: &l.budget, inKubernetes: true}
	if s.mirrorTool(object) || isSecret(object) {
		return s.found
	}
	if items := Child(object, "items"); items.Kind == yaml.SequenceNode {
		for _, item := range items.Content {
			if found := l.searchObject(item); s.spend(64, len(found)) { // lists may be nested
				s.found = append(s.found, found...)
			}
		}
		if object.Style&yaml.FlowStyle == 0 && Child(object, "kind").IsZero() { // kubectl prints it after the items
			s.addDoubtful(items.Line, "the end of the list", "it has no kind, so the file seems to be truncated")
		}
		return s.found
	}
	status := Child(object, "status")
	kind := Child(object, "kind").Value
	isPod := kind == "Pod" || kind == "" && !Child(Child(object, "spec"), "containers").IsZero()
	isNode := kind == "Node" || !Child(status, "nodeInfo").IsZero()
	phase := Child(status, "phase").Value
	if (isPod || isNode) && !status.IsZero() {
		if err := l.addToCluster(object); err != nil {
			s.addDoubtful(status.Line, "status", err.Error())
		}
		status.Content = nil // a node lists all images on its disk, and a pod repeats its own under other names
	}
	s.search(object)
	s.sweep(object, "")
	for i := range s.found {
		s.found[i].inKubernetes = true
		s.found[i].hasFinished = isPod && (phase == "Succeeded" || phase == "Failed")
	}
	return s.found
}

func isSecret(object *yaml.Node) bool {
	kind := Child(object, "kind").Value
	if kind == "" {
		return Child(object, "type").Value != "" && !Child(object, "metadata").IsZero() && !Child(object, "data").IsZero()
	}
	return kind == "Secret" || kind == "SecretList"
}

func (l *List) addToCluster(object *yaml.Node) error {
	text, err := json.Marshal(map[string]any{"apiVersion": "v1", "items": []any{plainValue(object, workloads.UsedFields)}})
	if err != nil {
		return err
	}
	return l.cluster.Read(bytes.NewReader(text))
}

// plainValue converts the wanted parts of a node for encoding/json. It keeps only strings, and does not expand aliases.
func plainValue(n *yaml.Node, wanted workloads.Fields) any {
	switch {
	case n.Kind == yaml.MappingNode:
		fields := map[string]any{}
		for key, value := range Children(n) {
			if below, isWanted := wanted[strings.ToLower(key.Value)]; isWanted || wanted == nil {
				fields[key.Value] = plainValue(value, below)
			}
		}
		return fields
	case n.Kind == yaml.SequenceNode:
		var items []any
		for _, item := range n.Content {
			items = append(items, plainValue(item, wanted))
		}
		return items
	case n.Kind == yaml.ScalarNode && n.Tag == "!!str":
		return n.Value
	}
	return nil
}

// FullyQualified adds docker.io to a short name. That is what it means to Kubernetes, whatever the server's default_upstream is.
func FullyQualified(image string) string {
	host, path, _ := content.CutHost(image)
	return host + "/" + path
}

// digests returns the images that pods run, as NAME:TAG@DIGEST, and the names that these stand for.
func (l *List) digests() (images []string, covered map[string]bool) {
	covered = map[string]bool{}
	for _, image := range l.cluster.Images() {
		image = FullyQualified(image)
		name, _, hasDigest := strings.Cut(image, "@")
		if !hasDigest || l.seen[image] {
			continue
		}
		covered[name] = true
		covered[strings.TrimSuffix(name, ":latest")] = true
		images = append(images, image)
	}
	return images, covered
}

// NamesAndDigests returns the names in the files, followed by the digests that pods run: a cache needs both if a tag has moved.
func (l *List) NamesAndDigests() []string {
	digests, _ := l.digests()
	return slices.Concat(l.names, digests)
}

// AsRunning returns the images, with the pod's digest added to each name that a pod runs.
func (l *List) AsRunning() []string {
	digests, covered := l.digests()
	return append(slices.DeleteFunc(slices.Clone(l.names), func(name string) bool { return covered[name] }), digests...)
}

// InUse is AsRunning without the images of pods that have finished.
func (l *List) InUse() []string {
	return slices.DeleteFunc(l.AsRunning(), func(name string) bool { return l.finished[name] })
}

// Platforms returns those of the nodes in the files.
func (l *List) Platforms() []string { return l.cluster.Platforms() }

// Uses returns how the pods in the files use their images.
func (l *List) Uses() map[string]workloads.Use { return l.cluster.Uses() }

// Cluster returns the nodes in the files, and what they need to start.
func (l *List) Cluster(extra []string) workloads.Cluster { return l.cluster.Cluster(extra) }

// ChoosePlatforms returns the platforms of the command line, or else those of the nodes. None means all.
func (l *List) ChoosePlatforms(cmd *cobra.Command, given []string) []string {
	if len(given) > 0 || len(l.Platforms()) == 0 {
		return given
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "using the platforms of the listed nodes: %s\n", cli.Printable(strings.Join(l.Platforms(), ", ")))
	return l.Platforms()
}
