// Command deltaline has moved: use go run ./bench/delta link.
package main

import "github.com/tidepool-oci/tidepool/bench/internal/rig"

func main() { rig.Moved("./bench/delta link") }
