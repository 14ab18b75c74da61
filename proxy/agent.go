package proxy

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

var varyByAgent = []string{"User-Agent"}

// applyAgent replaces tags whose manifest depends on the client's User-Agent. It comes after aliases, so it holds for any name.
func (a *response) applyAgent() error {
	if a.ask.ref.Tag == "" || !content.DependsOnAgent(a.ask.ref) && !slices.ContainsFunc(a.ask.candidates, content.DependsOnAgent) {
		return nil
	}
	a.w.Header()["Vary"] = varyByAgent
	a.ask.ref = content.ForAgent(a.ask.ref, a.r.UserAgent())
	for i, ref := range a.ask.candidates {
		a.ask.candidates[i] = content.ForAgent(ref, a.r.UserAgent())
	}
	for _, ref := range a.ask.allRefs() {
		if !content.ValidTag(ref.Tag) {
			return refuse(tagInvalid, "%q is too long for a tag: name the model by its quantization, as Q4_K_M", ref.Tag)
		}
	}
	return nil
}
