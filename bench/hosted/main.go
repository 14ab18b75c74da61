// Command hosted has moved: use go run ./bench/scale hosted.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/scale hosted") }
