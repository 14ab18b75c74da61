// Command webui has moved: use go run ./bench/scale webui.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/scale webui") }
