package content

import "strings"

// Hugging Face answers a request for a tag with another manifest if the User-Agent is that of llama.cpp. That manifest has a tag of its
// own here, with a suffix. So whatever keeps tags apart keeps the two manifests apart: memory, disk, members and exports.

// LlamaAgent is how the User-Agent of llama.cpp begins.
const LlamaAgent = "llama-cpp"

const llamaSuffix = "__" + LlamaAgent

// IsHuggingFace reports whether a registry is Hugging Face.
func IsHuggingFace(registry string) bool { return registry == "hf.co" || registry == "huggingface.co" }

// DependsOnAgent reports whether r is a tag whose manifest depends on the client's User-Agent.
func DependsOnAgent(r Ref) bool { return r.Tag != "" && IsHuggingFace(r.Registry) }

// ForAgent returns the Ref of the manifest that a client with this User-Agent gets for r. Its tag may be too long.
func ForAgent(r Ref, userAgent string) Ref {
	if DependsOnAgent(r) && strings.HasPrefix(userAgent, LlamaAgent) {
		r.Tag = strings.TrimSuffix(r.Tag, llamaSuffix) + llamaSuffix
	}
	return r
}

// AsAsked returns the tag and the User-Agent with which a registry is asked for r. An empty User-Agent means any other.
func AsAsked(r Ref) (tag, userAgent string) {
	if tag, ok := strings.CutSuffix(r.Tag, llamaSuffix); ok && tag != "" && IsHuggingFace(r.Registry) {
		return tag, LlamaAgent
	}
	return r.Tag, ""
}
