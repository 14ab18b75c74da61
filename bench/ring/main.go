// Command ring has moved: use go run ./bench/cluster ring.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/cluster ring") }
