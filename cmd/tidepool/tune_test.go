package main

import _ "github.com/tidepool-oci/tidepool/cmd/tidepool/tunetest"
