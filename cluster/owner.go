package cluster

import "github.com/tidepool-oci/tidepool/cache/content"

// OwnerOf returns the other member that a request for an object would be sent to, or "" if this member would fetch it.
func (r *Router) OwnerOf(ref content.Ref) string {
	v := r.view()
	if v == nil || r.alone(ref) {
		return ""
	}
	order := r.downloaders(v, ref)
	if isFirst(v, order) {
		return ""
	}
	return order[0].Name
}
