// Command million has moved: use go run ./bench/scale million.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/scale million") }
