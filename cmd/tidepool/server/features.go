package server

import (
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/activity"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/audit"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/backup"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/buckets"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/diskspace"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/forwardproxy"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/logins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/nodes"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/pins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/recalls"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/reloads"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/shares"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/tags"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/upstreams"
)

// features are all features, in the order in which they are made, started and shown in /healthz.
var features = []feature.New{
	audit.New, // first: if its file cannot be opened, nothing else is
	members.New,
	upstreams.NewDeltas,
	buckets.New,
	logins.New,
	upstreams.New,
	shares.New,
	recalls.New,
	newimages.New,
	upstreams.NewVanished,
	inuse.New,
	nodes.New, // after inuse, on whose status it builds
	pins.New,
	diskspace.New,
	images.New,
	backup.New,
	tags.New,
	reloads.New,
	activity.NewTimings, // after those that add sources
	reports.New,
	activity.New,
	about.New,
	forwardproxy.New,
	audit.NewWebhooks,
	activity.NewTraces, // last: it wraps the handlers of the others
}
