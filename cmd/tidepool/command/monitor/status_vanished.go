package monitor

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
)

// vanished shows the images that their registries have deleted.
func (p page) vanished(v *upstreams.VanishedImages) {
	if v == nil {
		return
	}
	p.head("These images were deleted upstream. You may have the last copy:")
	p.head("DELETED UPSTREAM", "SINCE", "LAST PULL", "PULLED BY", "CLIENTS GET", "COPY")
	for _, x := range v.Images {
		m, state := good, "pinned"
		switch x.State {
		case "kept":
			m, state = fair, "kept until "+x.Until.UTC().Format(time.DateOnly)
			if p.terminal != nil {
				state = "kept for " + cli.Roughly(x.Until.Sub(p.terminal.Now))
			}
		case "evictable":
			m, state = bad, "may be evicted"
		}
		pulled, gets := any("unknown"), "an error"
		if !x.Pulled.IsZero() {
			pulled = x.Pulled
		}
		if x.Served {
			gets = "this copy"
		}
		p.values(m, x.Image, cli.Day(x.Since), pulled, cmp.Or(strings.TrimSpace(x.Login+" "+x.Client), "-"), gets, state)
	}
	if more := v.Count - len(v.Images); more > 0 {
		p.row(plainly, fmt.Sprintf("and %d more", more))
	}
	p.head("To keep one permanently: tidepool pin IMAGE. To remove it: tidepool purge IMAGE.")
}
