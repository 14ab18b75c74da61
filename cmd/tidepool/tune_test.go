package main

import _ "github.com/tidepool-oci/tidepool/cmd/tidepool/tunetest"

func init() {
	importRules = append(importRules, importRule{"cmd/tidepool/tunetest", nil, []string{"golang.org/x/sys"}, "the tests of any package may import it"})
}
