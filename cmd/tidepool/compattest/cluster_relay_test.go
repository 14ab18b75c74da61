// Every exported identifier of github.com/tidepool-oci/tidepool/cluster/relay, used as another program may.
package compattest

import (
	relay "github.com/tidepool-oci/tidepool/cluster/relay"
	time "time"
)

var _ relay.List

func _(v string) string                                              { return relay.List{Origin: v}.Origin }
func _(v string) string                                              { return relay.List{Near: v}.Near }
func _(v *relay.List) func(name string) bool                         { return v.Has }
func _(v *relay.List) func(name string, near string)                 { return v.Join }
func _(v *relay.List) func(name string)                              { return v.Leave }
func _(v *relay.List) func() int                                     { return v.Len }
func _(v *relay.List) func(name string, got [2]int64, now time.Time) { return v.Report }
func _(v *relay.List) func(name string)                              { return v.SetApart }
func _(v *relay.List) func(name string) (from [2]string)             { return v.Sources }

const _ = relay.Stripes
