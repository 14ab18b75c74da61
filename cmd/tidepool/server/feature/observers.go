package feature

import (
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Observers are the functions that are called after each request.
type Observers struct {
	all  []func(proxy.Exchange)
	uses []func(*Use)
}

// Observe has do called after each request. It must be quick.
func (o *Observers) Observe(do func(proxy.Exchange)) { o.all = append(o.all, do) }

// ObserveUse is Observe without the requests of commands that only look at an image. do must neither change nor keep its argument.
func (o *Observers) ObserveUse(do func(*Use)) { o.uses = append(o.uses, do) }

// Notify calls the observers of a request that has just ended.
func (o *Observers) Notify(x *proxy.Exchange, guard *access.Guard, h *Host) {
	for _, observe := range o.all {
		observe(*x)
	}
	if IsInspection(*x, guard) {
		return
	}
	use := uses.Get().(*Use)
	*use = Use{Exchange: *x, At: h.Now(), Pull: pullOf(x), Delivery: h.deliveryOf(x)}
	for _, observe := range o.uses {
		observe(use)
	}
	*use = Use{} // the request may have a password
	uses.Put(use)
}

// IsInspection reports whether a request only looks at an image. Any client can claim that, so it counts only for those who may use the
// admin API: others must not be able to keep their pulls out of the records. For a forwarded request, the other member sees to that.
func IsInspection(x proxy.Exchange, guard *access.Guard) bool {
	if len(x.Request.Header[content.InspectHeader]) == 0 {
		return false
	}
	isAdmin := !guard.HasRules() || x.Identity != nil && guard.Decide(x.Identity, access.Admin, "", "").Allowed
	return isAdmin || IsFromMember(x.Request.Context())
}
