// Command rollout has moved: use go run ./bench/cluster rollout.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/cluster rollout") }
