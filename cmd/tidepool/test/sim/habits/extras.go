package habits

import (
	"net/http"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Oddity names a registry that mishandles a request which ordinary pulls do not make. Unlike a Habit, it needs no verdict of real clients.
type Oddity string

// The registries.
const (
	PublicECR  Oddity = "ECR Public"
	PrivateECR Oddity = "ECR without ecr:BatchCheckLayerAvailability"
	Nexus      Oddity = "Nexus with the oci format"
	Azure      Oddity = "Azure with a pull-only token"
)

// Oddities lists them all, and the empty one for a registry that supports everything.
var Oddities = []Oddity{PublicECR, PrivateECR, Nexus, Azure, ""}

// Apply makes o respond like that registry.
func (x Oddity) Apply(o *origintest.Origin) {
	switch x {
	case PublicECR:
		o.When(origintest.Blob, origintest.HEAD).Unauthorized()
	case PrivateECR:
		o.When(origintest.Blob, origintest.HEAD, authorized).Status(http.StatusForbidden)
	case Nexus:
		o.When(origintest.Blob, origintest.Ranged, authorized).Status(http.StatusInternalServerError)
	case Azure:
		o.When(origintest.Tags).Unauthorized()
	}
}
