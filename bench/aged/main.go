// Command aged has moved: use go run ./bench/scale aged.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/scale aged") }
