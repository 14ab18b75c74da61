package upstream

// Wiring returns what tidepool's server needs from the registries beyond their API. Other programs must not use it: the result is exempt
// from the compatibility promise, and may be anything in a later release.
func (r *Registries) Wiring() any { return wiring{r} }

type wiring struct{ *Registries }
