package manage

import (
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// addDetails tells the server which digests no node requests, and which images Windows nodes need. Their layers are large, so one such node
// must not make them parts of every image. o.Platforms are those of the nodes, and extra ones apply to all images.
func addDetails(o *inuse.ListOrder, extra []string, clusters ...map[string]workloads.Use) {
	isWindows := func(platform string) bool { return strings.HasPrefix(platform, "windows/") }
	nodes := o.Platforms
	linux := slices.DeleteFunc(slices.Clone(nodes), isWindows)
	isMixed := len(linux) > 0 && len(linux) < len(nodes)
	if isMixed {
		o.Platforms = linux
	}
	o.Platforms = slices.Concat(o.Platforms, extra)
	o.Details = map[string]inuse.ImageDetails{}
	for _, uses := range clusters {
		for image, use := range uses {
			details := inuse.ImageDetails{Observed: use.IsObserved}
			if isMixed && use.OnWindows {
				own := slices.DeleteFunc(slices.Clone(nodes), func(platform string) bool { return !use.OnLinux && !isWindows(platform) })
				details.Platforms = append(own, extra...)
			}
			if details.Observed || details.Platforms != nil {
				o.Details[imagelist.FullyQualified(image)] = details
			}
		}
	}
}
