package newimages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// A scanner reports what has become of a quarantined image, so that the developer who is refused learns whether to wait. A rejection also
// keeps the image in quarantine. That is recorded with the admissions, because reports expire and reach neither buckets nor backups.

const (
	scanPath       = "/api/v1/scan" // ScanOrder → Scanned
	quarantineFile = "quarantine.jsonl"
	// keepQuarantined is how long an entry is kept after its last change: as long as a waiting tag is listed.
	keepQuarantined = 35 * 24 * time.Hour
	maxBecause      = 500
)

const rejected = "rejected"

// scanStates has the words for each state that a scanner may report.
var scanStates = map[string]string{"scanning": "being scanned", "failed": "the scan failed", rejected: "rejected by the scan"}

// Scan is a scanner's last report about an image.
type Scan struct {
	State   string    `json:"state"` // scanning, failed or rejected
	Because string    `json:"because,omitempty"`
	At      time.Time `json:"at,omitzero"`
}

func (s Scan) String() string {
	words := cmp.Or(scanStates[s.State], s.State) // a member of a later version may know more
	if s.Because == "" {
		return words
	}
	return words + ": " + s.Because
}

// quarantined is what all members know about a quarantined digest, besides the history by which the rules decide.
type quarantined struct {
	Registry string         `json:"registry"`
	Repo     string         `json:"repo"`
	Digest   content.Digest `json:"digest"`
	Refused  time.Time      `json:"refused,omitzero"` // when a pull by this digest was last announced as refused
	From     time.Time      `json:"from,omitzero"`    // when clients get it, as was known then; zero: after tidepool admit
	Scan     Scan           `json:"scan,omitzero"`
}

func entryOf(image content.Ref) quarantined {
	return quarantined{Registry: image.Registry, Repo: image.Repo, Digest: image.Digest}
}

func (q quarantined) ref() content.Ref {
	return content.Ref{Registry: q.Registry, Repo: q.Repo, Kind: content.KindManifest, Digest: q.Digest}
}

func (q quarantined) Key() string  { return q.ref().String() }
func (q quarantined) Check() error { return q.ref().Check() }

func (q quarantined) Merge(other quarantined) quarantined {
	if other.Refused.After(q.Refused) {
		q.Refused, q.From = other.Refused, other.From
	}
	if cmp.Or(other.Scan.At.Compare(q.Scan.At), strings.Compare(other.Scan.String(), q.Scan.String())) > 0 {
		q.Scan = other.Scan
	}
	return q
}

func (q quarantined) isExpired(now time.Time) bool {
	return now.Sub(q.Refused) > keepQuarantined && now.Sub(q.Scan.At) > keepQuarantined
}

// record merges an entry into the list, and drops those that have expired. A rejection stays for as long as its image is served.
func (s *service) record(q quarantined) {
	for _, old := range s.quarantine.All() {
		if old.isExpired(s.Now()) && !s.isRejectedButServed(old) {
			s.quarantine.Forget(old.Key())
		}
	}
	if _, err := s.quarantine.Add(q); err != nil {
		s.Log.Warn("cannot save the state of a quarantined image", zap.Error(err))
	}
}

// scanOf returns the last report about an image; nil: there is none.
func (s *service) scanOf(image content.Ref) *Scan {
	if q, _ := s.quarantine.Get(entryOf(image).Key()); q.Scan.State != "" {
		return &q.Scan
	}
	return nil
}

func (s *service) isRejectedButServed(q quarantined) bool {
	return q.Scan.State == rejected && s.Store.RejectedButServed(q.ref()) != ""
}

// Report implements cache.Scans.
func (s *service) Report(image content.Ref) (text string, rejectedAt time.Time) {
	switch scan := s.scanOf(image); {
	case scan == nil:
		return "", time.Time{}
	case scan.State == rejected:
		return scan.String(), scan.At
	default:
		return scan.String(), time.Time{}
	}
}

// Change implements cache.Scans.
func (s *service) Change() uint64 { return s.quarantine.Change() }

// lastVerdict returns when an image was last scanned or admitted. The next verdict must be dated later, although the clock of the member
// that dated this one may be ahead.
func (s *service) lastVerdict(image content.Ref) (last time.Time) {
	if scan := s.scanOf(image); scan != nil {
		last = scan.At
	}
	if admitted := s.Store.AdmissionOf(image).Admitted; admitted != nil && admitted.At.After(last) {
		last = admitted.At
	}
	return last
}

// ScanOrder is the body of POST /api/v1/scan.
type ScanOrder struct {
	Image   string `json:"image"`
	State   string `json:"state"`
	Because string `json:"because,omitempty"`
}

// Scanned is the response to POST /api/v1/scan.
type Scanned struct {
	Schema int    `json:"schema"`
	Image  string `json:"image"`
	Scan   Scan   `json:"scan"`
	Served bool   `json:"served,omitempty"` // clients get the image regardless, because it was admitted or is old enough
}

// reportScan records a scanner's report. It waits briefly for the other members; a silent one gets it later.
func (s *service) reportScan(ctx context.Context, o ScanOrder) (Scanned, error) {
	name, err := s.Target(ctx, o.Image)
	switch {
	case err != nil:
		return Scanned{}, err
	case name.Ref.Digest.IsZero():
		return Scanned{}, errors.New("name the image by its digest, as NAME@sha256:…: its tag may have moved during the scan")
	case scanStates[o.State] == "":
		return Scanned{}, fmt.Errorf("%.40q is not a state: write scanning, failed or rejected", o.State)
	}
	image := name.Places[0]
	q, _ := s.quarantine.Get(entryOf(image).Key())
	if o.State == rejected || !s.isRejectedButServed(q) { // a rescan without a result must not hide that
		because := strings.ToValidUTF8(o.Because[:min(len(o.Because), maxBecause)], "")
		q = entryOf(image)
		q.Scan = Scan{o.State, strings.TrimSpace(content.OneLine(because)), shared.Later(s.Now(), s.lastVerdict(image))}
		s.record(q)
		s.quarantine.Tell(ctx)
	}
	if o.State == rejected {
		isHeld, err := s.Store.Reject(ctx, image)
		if isHeld {
			s.list.Tell(ctx)
		}
		if err != nil {
			return Scanned{}, err
		}
	}
	pull := feature.DryRun{Names: []content.Ref{image}, Mode: content.Probing, Within: s.Timing.MemberTimeout}
	next := s.DryRun(ctx, pull, 2*s.Timing.MemberTimeout, nil)[0]
	isServed := next.Failure == "" || !next.IsBlocked() && s.isRejectedButServed(q) // an outage does not hold it back for long
	return Scanned{feature.Schema, image.String(), q.Scan, isServed}, nil
}
