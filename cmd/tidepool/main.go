// Command tidepool is a pull-through caching registry proxy. The commands are in package command.
package main

import (
	_ "time/tzdata" // the container image and Windows have no time zone files, and schedules follow $TZ

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command"
)

// version is set at link time (-X main.version=1.2.3).
var version string

func main() {
	command.Main(version)
}
