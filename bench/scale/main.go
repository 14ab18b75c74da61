// Command scale measures how tidepool's speed and memory depend on how much it stores. Each subcommand lists its flags with -h.
//
//	go run ./bench/scale aged BINARY…  # after many one-off images have passed through a small disk
//	go run ./bench/scale commands      # what commands and lists cost with 1,000 and 10,000 images
//	go run ./bench/scale million       # with a million cached blobs
//	go run ./bench/scale hosted        # with 100,000 pushed tags
//	go run ./bench/scale stores        # one large repository on a disk, in a bucket and on three members
//	go run ./bench/scale webui         # the web UI's requests with 100,000 tags
//	go run ./bench/scale rivals        # export, push and delete beside crane, distribution and skopeo
package main

import (
	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/aged"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/commands"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/hosted"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/million"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/rivals"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/stores"
	"github.com/tidepool-oci/tidepool/bench/scale/internal/webui"
)

func main() {
	rig.Subcommands{
		"aged": aged.Main, "commands": commands.Main, "million": million.Main, "hosted": hosted.Main, "webui": webui.Main, "rivals": rivals.Main,
		"stores": stores.Main,
	}.Main()
}
