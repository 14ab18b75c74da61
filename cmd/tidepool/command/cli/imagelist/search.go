package imagelist

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// finding is a text in a document that is an image, or that may stand for some.
type finding struct {
	line    int
	text    string
	unclear string // why it cannot be taken

	isSuspicion  bool // it is only reported, and does not change the exit code
	isFile       bool // or a chart, rather than an image
	inKubernetes bool // a short name means docker.io
	hasFinished  bool // it is in a pod that never starts again
}

// imageSearch finds the images in a document of YAML or JSON.
type imageSearch struct {
	*budget
	found        []finding
	inKubernetes bool
	hasHub       bool // the document sets a registry for its short names
}

func (s *imageSearch) take(line int, text string) {
	s.found = append(s.found, finding{line: line, text: text})
}

func (s *imageSearch) addDoubtful(line int, text, why string) {
	s.found = append(s.found, finding{line: line, text: text, unclear: why})
}

func (s *imageSearch) suspect(line int, text, why string) {
	s.found = append(s.found, finding{line: line, text: text, unclear: why, isSuspicion: true})
}

// search searches a whole document.
func (s *imageSearch) search(root *yaml.Node) {
	s.hasHub = hasHub(root) || !s.inKubernetes && setsRegistry(root)
	s.includes(root)
	s.node(root, "")
}

// node searches a node that has this key.
func (s *imageSearch) node(n *yaml.Node, key string) {
	switch n.Kind {
	case yaml.AliasNode: // not searched again, but it may be an image only here
		if n.Alias.Kind == yaml.ScalarNode {
			s.scalar(n.Alias, key)
		} else if name := imageOf(scalars(n.Alias), key); name != "" && n.Alias.Kind == yaml.MappingNode {
			s.take(n.Line, name)
		}
	case yaml.ScalarNode:
		s.scalar(n, key)
	case yaml.SequenceNode:
		s.sequence(n, key)
	case yaml.MappingNode:
		s.mapping(n, key)
	}
}

func (s *imageSearch) scalar(n *yaml.Node, key string) {
	switch {
	case n.Tag != "!!str":
	case key == "image" || key == "images":
		s.take(n.Line, n.Value)
	case key != "" && withoutSpace.MatchString(n.Value):
		s.addDoubtful(n.Line, n.Value, "a space must follow image:")
	case key == "args" || key == "command":
		words := strings.Fields(n.Value)
		for i, word := range words {
			s.argument(n.Line, words[max(0, i-1)], word)
		}
	case key == "env" || key == "environment":
		name, value, _ := strings.Cut(n.Value, "=")
		s.setting(n.Line, name, value)
	case strings.Contains(key, "image") && imageSetting.MatchString(key): // keys are in lower case, and most need no regular expression
		s.setting(n.Line, key, n.Value)
	}
}

func (s *imageSearch) sequence(n *yaml.Node, key string) {
	if key == "names" || key == "repotags" { // of one image: one with a tag is enough
		tagged := slices.IndexFunc(n.Content, func(n *yaml.Node) bool { return !strings.Contains(n.Value, "@") })
		if len(n.Content) > 0 {
			s.take(n.Line, n.Content[max(0, tagged)].Value)
		}
		return
	}
	if key == "" && n.Style&yaml.FlowStyle != 0 { // the whole document, as ["alpine:3", "redis:7"]
		key = "images"
	}
	for i, c := range n.Content {
		s.reference(key, key, c)
		s.node(c, key)
		if i > 0 && (key == "args" || key == "command") {
			s.argument(c.Line, n.Content[i-1].Value, c.Value)
		}
	}
}

// bookkeeping are the fields of Kubernetes objects in which the key image does not name one.
var bookkeeping = []string{"labels", "matchlabels", "selector", "nodeselector", "managedfields"}

func (s *imageSearch) mapping(n *yaml.Node, key string) {
	if key == "env" && Child(n, "name").Value != "" {
		s.setting(n.Line, Child(n, "name").Value, cmp.Or(Child(n, "value").Alias, Child(n, "value")).Value)
		return
	}
	if isSecret(n) {
		return
	}
	var fields map[string]string
	if mayNameImage(n, key) {
		fields = scalars(n)
	}
	name := imageOf(fields, key)
	isShort := fields["image"] != "" && !strings.Contains(fields["image"], "/")
	isBare := isShort && !hasVersion(fields["image"]) && fields["hub"]+fields["registry"]+fields["repository"] == ""
	isSettled := true // the key image needs no further look
	switch {
	case name != "" && name == fields["newname"] && !hasVersion(name):
		s.addDoubtful(n.Line, name, "it keeps the tag of the manifests: use the output of kustomize build")
	case isBare && s.hasHub:
		s.addDoubtful(Child(n, "image").Line, fields["image"], "its registry is set elsewhere: use the output of helm template")
	case name != "" && name == fields["name"] && key == "image" && !s.inKubernetes && !strings.ContainsAny(name, "/:@"):
		s.addDoubtful(n.Line, name, "its registry and tag are set elsewhere: use the output of helm template")
	case !s.inKubernetes && fields["enabled"] != "false" && leavesTagOpen(n, cmp.Or(name, fields["image"])): // addFindings rejects it
		s.take(n.Line, cmp.Or(name, fields["image"])+":")
	case name != "":
		s.take(n.Line, name)
	case fields["image"] == "" && isHub(fields["hub"]):
		s.unfollowed(Child(n, "hub").Line, fields["hub"])
		isSettled = false
	case isShort && !s.inKubernetes && !Child(n, "build").IsZero():
		s.suspect(n.Line, fields["image"], "Compose builds it; if it is pulled too, add it to the command line")
	case isShort && fields["enabled"] == "false" && !hasVersion(fields["image"]):
		s.suspect(n.Line, fields["image"], "it is not enabled, and has neither a repository nor a tag")
	default:
		isSettled = false
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		below, value := strings.ToLower(keyEnd(n.Content[i].Value)), n.Content[i+1]
		s.reference(key, below, value)
		switch {
		case key == "services" && below == "name": // GitLab's long form
			s.reference(key, key, value)
		case isSettled && below == "image" && value.Kind != yaml.MappingNode:
		case s.inKubernetes && slices.Contains(bookkeeping, below):
		case name != "" && value.Kind == yaml.ScalarNode && !imageSetting.MatchString(below): // a part of the name
		case below == "tags" && name == "" && fields["repository"] != "": // of skopeo list-tags
			for _, tag := range s.entries(fields["repository"], value) {
				s.take(tag.Line, fields["repository"]+":"+tag.Value)
			}
		case value.Kind == yaml.ScalarNode && (key == "data" || key == "env" || key == "environment") && below != "image":
			s.setting(value.Line, below, value.Value)
			s.inText(value.Line+1, value.Value, taggedImage.MatchString) // a file in a ConfigMap
		case value.Kind == yaml.ScalarNode && key == "images" && below != "name" && !strings.HasPrefix(value.Value, "sha256:"):
			s.setting(value.Line, "image", value.Value) // as charts name theirs: images: {proxy: IMAGE}
		case value.Kind == yaml.MappingNode && key == "images" && scalars(value)["repository"] != "":
			s.node(value, "image")
		case below == "names" && key != "images" && key != "": // of something else
			s.node(value, "other names")
		default:
			s.node(value, below)
		}
	}
}

// leavesTagOpen reports whether a mapping has an empty tag beside an image without one. A chart then uses its own version, not latest.
func leavesTagOpen(n *yaml.Node, image string) bool {
	isEmpty := func(key string) bool {
		value := Child(n, key)
		return value.Kind == yaml.ScalarNode && (value.Value == "" || value.Tag == "!!null")
	}
	return image != "" && !hasVersion(image) && (isEmpty("tag") || isEmpty("version"))
}

// setsRegistry reports whether a chart's values have a registry other than Docker Hub that belongs to no single image.
func setsRegistry(root *yaml.Node) bool {
	global := Child(root, "global")
	for _, n := range []*yaml.Node{root, global, Child(root, "image"), Child(root, "images"), Child(global, "image")} {
		if n.Kind != yaml.MappingNode {
			continue
		}
		fields := scalars(n)
		registry := cmp.Or(fields["registry"], fields["imageregistry"])
		hasName := fields["repository"]+fields["image"]+fields["name"] != ""
		if isHub(registry) && registry != "docker.io" && !hasName {
			return true
		}
	}
	return false
}

// mayNameImage reports whether the values of a mapping with this key can be the parts of an image. Those of most mappings cannot.
func mayNameImage(n *yaml.Node, key string) bool {
	for i := 0; i < len(n.Content); i += 2 {
		for _, part := range []string{"image", "repository", "hub"} {
			if name := n.Content[i].Value; len(name) == len(part) && strings.EqualFold(name, part) {
				return true
			}
		}
	}
	return strings.HasSuffix(key, "image") || key == "images"
}

const needsTag = "it has no tag here; add it to the command line with the tag that is used"

// inText takes the values behind image: in a text that begins at a line, as far as isImage accepts them. It reports untagged names.
func (s *imageSearch) inText(line int, text string, isImage func(string) bool) {
	for one := range strings.Lines(text) {
		one, _, _ = strings.Cut(one, " #")
		if m := imageKey.FindStringSubmatch(one); m != nil && isImage(unquoted(m[1])) {
			s.take(line, unquoted(m[1]))
		} else if m != nil && untaggedImage.MatchString(unquoted(m[1])) {
			s.suspect(line, unquoted(m[1]), needsTag)
		}
		line++
	}
}

const (
	repositoryForm = `[a-z0-9]+(?:[._/-]+[a-z0-9]+)*`
	registryForm   = `(?:[a-z0-9-]+(?:\.[a-z0-9-]+)+(?::\d+)?|[a-z0-9-]+:\d+|localhost)/`
	versionForm    = `(?::\w[\w.-]*|(?::\w[\w.-]*)?@sha\d+:[0-9a-f]+)`
)

var (
	// completeImage matches a name with a registry and a tag or a digest.
	completeImage = regexp.MustCompile(`^` + registryForm + repositoryForm + versionForm + `$`)
	// taggedImage matches a name with a tag or a digest. A host with its port has this form too.
	taggedImage = regexp.MustCompile(`^(?:` + registryForm + `)?` + repositoryForm + versionForm + `$`)
	// versionedImage matches what no port or option looks like: a slash, and a version as the tag.
	versionedImage = regexp.MustCompile(`/.*(:v?\d+\.\d|@sha)`)
	// untaggedImage matches a name with a slash, and without a tag.
	untaggedImage = regexp.MustCompile(`^(?:` + registryForm + `|[a-z0-9-]+/)` + repositoryForm + `$`)
	// imageSetting matches the names of arguments and variables whose values are images.
	imageSetting = regexp.MustCompile(`(?i)image$|image[_-]?(name|ref)$|^related_images?_`)
	withoutSpace = regexp.MustCompile(`^image:\S+:\S`)
)

// argument looks at a word of a command line, which follows another.
func (s *imageSearch) argument(line int, before, word string) {
	if name, value, ok := strings.Cut(word, "="); ok {
		s.setting(line, name, value)
	} else if before != word && strings.HasPrefix(before, "-") && !strings.Contains(before, "=") {
		s.setting(line, before, word)
	}
}

// setting looks at the value of an argument or a variable. Operators get the images that they start in this way.
func (s *imageSearch) setting(line int, name, value string) {
	isPathOrURL := strings.HasPrefix(value, "/") || strings.Contains(value, "://")
	if isPathOrURL || !strings.ContainsAny(value, ":/") { // spares most values the regular expressions
		return
	}
	value = unquoted(value)
	switch isImage := imageSetting.MatchString(name); {
	case isCredential(name):
	case isComplete(value), taggedImage.MatchString(value) && (isImage || versionedImage.MatchString(value)):
		s.take(line, value)
	case isImage && untaggedImage.MatchString(value) && s.inKubernetes: // operators often choose the tag themselves
		s.suspect(line, value, needsTag)
	case isImage && untaggedImage.MatchString(value):
		s.addDoubtful(line, value, "it has no tag here: specify the image with the tag that is used")
	}
}

// scalars returns the values of a mapping that are no lists or mappings, by their keys in lower case.
func scalars(n *yaml.Node) map[string]string {
	fields := map[string]string{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if v := cmp.Or(n.Content[i+1].Alias, n.Content[i+1]); v.Kind == yaml.ScalarNode && v.Tag != "!!null" {
			fields[strings.ToLower(n.Content[i].Value)] = v.Value
		}
	}
	return fields
}

// hasVersion reports whether a name has a tag or a digest.
func hasVersion(name string) bool { return strings.ContainsAny(path.Base(name), ":@") }

// imageOf returns the image whose parts are the values of a mapping, as in the values of a chart, a kustomization or the output of docker
// images. It ends with a colon if the tag is missing.
func imageOf(fields map[string]string, key string) string {
	isImage := strings.HasSuffix(key, "image") || key == "images"
	name := fields["repository"]
	tag := cmp.Or(fields["newtag"], fields["tag"], fields["imagetag"])
	digest := fields["digest"]
	_, hasTag := fields["tag"]
	registry := fields["registry"]
	if isHub(fields["hub"]) && !strings.Contains(fields["image"], "/") {
		registry = fields["hub"]
	}
	switch image := fields["image"]; {
	case hasVersion(image):
		return ""
	case image != "" && imageName.MatchString(name):
		name += "/" + image
		tag = cmp.Or(tag, fields["version"])
	case image != "" && (isImage || strings.Contains(image, "/")) && fields["version"] != "":
		name = image
		tag = cmp.Or(tag, fields["version"])
	case image != "" && tag+digest != "", image != "" && registry != "" && !strings.Contains(image, "/"):
		name = image
	case !isImage && !hasTag && (key != "sources" || digest == ""):
		return ""
	case name != "":
		tag = cmp.Or(tag, fields["version"])
	case key == "image" || key == "images":
		name = cmp.Or(fields["newname"], fields["reference"], fields["name"])
		if key == "image" && !hasVersion(name) {
			tag = cmp.Or(tag, fields["version"])
		}
		if tag+digest == "" {
			return name
		}
	}
	if name == "" {
		return ""
	}
	if registry != "" && !strings.HasPrefix(name, registry+"/") {
		name = registry + "/" + name
	} else if key == "images" || key == "sources" { // as in sinker's lists; elsewhere, host may be that of an ingress
		name = inRegistry(fields["host"], name)
	}
	switch {
	case digest != "" && content.ValidTag(tag):
		return name + ":" + tag + "@" + digest
	case digest != "", strings.HasPrefix(tag, "sha256:"):
		return name + "@" + cmp.Or(digest, tag)
	}
	return name + ":" + tag
}
