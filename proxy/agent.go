package proxy

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

var varyByAgent = []string{"User-Agent"}

// applyAgent replaces tags whose manifest depends on the client's User-Agent. It comes after aliases, so it holds for any name.
func (a *response) applyAgent() error {
	if a.parsed.ref.Tag == "" || !content.DependsOnAgent(a.parsed.ref) && !slices.ContainsFunc(a.parsed.candidates, content.DependsOnAgent) {
		return nil
	}
	a.w.Header()["Vary"] = varyByAgent
	a.parsed.ref = content.ForAgent(a.parsed.ref, a.r.UserAgent())
	for i, ref := range a.parsed.candidates {
		a.parsed.candidates[i] = content.ForAgent(ref, a.r.UserAgent())
	}
	for _, ref := range a.parsed.allRefs() {
		if !content.ValidTag(ref.Tag) {
			return refuse(tagInvalid, "%q is too long for a tag: name the model by its quantization, as Q4_K_M", ref.Tag)
		}
	}
	return nil
}
