package imagelist

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"
)

var (
	secretName = regexp.MustCompile(`(?i)passw|secret|token|credential|(api|access|private)[_-]?key`)
	taint      = regexp.MustCompile(`:(NoSchedule|PreferNoSchedule|NoExecute)$`)
	// imagesName matches the names of settings with one or more images, and unwantedName those among them that list images to avoid.
	imagesName   = regexp.MustCompile(`(?i)image`)
	unwantedName = regexp.MustCompile(`(?i)exclude|ignore|skip|block|deny|denied`)
)

// repeatsImages reports whether tools use a key to repeat an image by another name, or to keep an earlier one.
func repeatsImages(key string) bool {
	is := func(known string) bool { return len(key) == len(known) && strings.EqualFold(key, known) }
	return slices.ContainsFunc([]string{"imageID", "repoDigests", "repoTags", "managedFields"}, is) ||
		strings.HasSuffix(key, "/last-applied-configuration")
}

// isCredential reports whether a setting of this name may hold a secret.
func isCredential(name string) bool {
	return secretName.MatchString(name) && !imageSetting.MatchString(name)
}

// sweep looks at every word of a document, so that no image is lost in a place that the search does not know. name is that of the
// key or variable whose value n is.
func (s *imageSearch) sweep(n *yaml.Node, name string) {
	switch {
	case n.Kind == yaml.ScalarNode && !strings.Contains(n.Value, ":"), repeatsImages(name):
	case n.Kind == yaml.ScalarNode && n.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		s.sweepText(n.Line+1, name, n.Value)
	case n.Kind == yaml.ScalarNode:
		s.sweepText(n.Line, name, strings.ReplaceAll(n.Value, "\n", " "))
	case n.Kind != yaml.MappingNode:
		for i, item := range n.Content {
			if i == 0 || !isCredentialFlag(n.Content[i-1].Value) {
				s.sweep(item, name)
			}
		}
	case !isSecret(n):
		variable := keyEnd(Child(n, "name").Value)
		for key, value := range Children(n) {
			s.sweep(key, "")
			switch {
			case key.Value == "image" && value.Kind == yaml.ScalarNode: // the search has it, possibly with a digest from another key
			case key.Value == "value":
				s.sweep(value, variable)
			default:
				s.sweep(value, keyEnd(key.Value))
			}
		}
	}
}

func isCredentialFlag(word string) bool {
	return strings.HasPrefix(word, "-") && !strings.Contains(word, "=") && isCredential(word)
}

// sweepText takes the images in the value of a setting that is named for images, and reports those in any other.
func (s *imageSearch) sweepText(line int, name, text string) {
	mayHaveImages := strings.Contains(text, ":") && (!s.inKubernetes || strings.Contains(text, "/")) // spares most values the regular expressions
	if !mayHaveImages || isCredential(name) || secretKind.MatchString(text) {
		return
	}
	holdsImages := imagesName.MatchString(name) && !unwantedName.MatchString(name)
	isSeparator := func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("\"'`=,;|<>()[]{}\\", r) }
	for one := range strings.Lines(text) {
		before := ""
		for word := range strings.FieldsFuncSeq(one, isSeparator) {
			hasScheme := strings.HasPrefix(word, "docker://") || strings.HasPrefix(word, "oci://")
			word = strings.TrimRight(strings.TrimPrefix(strings.TrimPrefix(word, "docker://"), "oci://"), ".:")
			isImage := !strings.Contains(word, "://") && (isComplete(word) || taggedImage.MatchString(word) && versionedImage.MatchString(word))
			switch {
			case word == "":
				continue
			case !isImage && !s.resemblesImage(word, hasScheme), isCredential(before) && !strings.Contains(before, "/"):
			case isImage && holdsImages:
				s.take(line, word)
			default:
				s.suspect(line, word, mayBeImage)
			}
			before = word
		}
		line++
	}
}

var (
	// shortImage matches a name whose tag is a version, as in node:22-alpine, and commonPort the ports that look like one.
	shortImage = regexp.MustCompile(`^[a-z]` + repositoryForm + `:(?:latest|v?(?:\d{1,2}|\d{1,4}(?:\.\d+)+)(?:-[a-z][\w.-]*)?)$`)
	commonPort = regexp.MustCompile(`:(?:0|21|22|25|53|80)$`)
	// containerID matches what follows docker:// in the status of a container.
	containerID = regexp.MustCompile(`^(?:sha256:)?[0-9a-f]{64}$`)
)

// resemblesImage reports whether a word may be an image or a chart although it lacks a registry or a tag.
func (s *imageSearch) resemblesImage(word string, hasScheme bool) bool {
	if hasScheme {
		return !containerID.MatchString(word)
	}
	return !s.inKubernetes && shortImage.MatchString(word) && !commonPort.MatchString(word)
}

// secretKind matches a Secret in text that has not been parsed.
var secretKind = regexp.MustCompile(`\bkind["']?:\s*["']?Secret\b`)

// isComplete reports whether a word has a registry, and a tag or a digest.
func isComplete(word string) bool { return completeImage.MatchString(word) && !taint.MatchString(word) }
