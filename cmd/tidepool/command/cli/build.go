package cli

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Version, if set, replaces the version in the source.
var Version string

// Build returns the version, and the commit if Go has recorded it.
func Build() admin.Build {
	return admin.Build{Version: cmp.Or(Version, deploy.Version()), Revision: buildSetting("vcs.revision"), Go: runtime.Version(),
		Sigstore: signature.HasSigstore}
}

func buildSetting(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}

// VersionLine is the output of tidepool version and tidepool --version.
func VersionLine() string {
	b := Build()
	line := fmt.Sprintf("tidepool %s %s %s/%s", b.Version, b.Go, runtime.GOOS, runtime.GOARCH)
	if b.Sigstore {
		line += " sigstore"
	}
	if b.Revision != "" {
		line += fmt.Sprintf(" commit %.12s", b.Revision)
	}
	if buildSetting("vcs.modified") == "true" {
		line += " (modified)"
	}
	return line
}
