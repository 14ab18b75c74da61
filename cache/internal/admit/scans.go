package admit

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Scans are the reports of vulnerability scanners. They only explain, and expire. What a rejection decides, Reject records.
type Scans = interface {
	// Report returns the last report about an image in words, and if that is a rejection, its time.
	Report(image Ref) (text string, rejected time.Time)
	// Change returns a number that grows with each report.
	Change() uint64
}

// FollowScans has denials and reasons include the reports from now on.
func (c *Controller) FollowScans(scans Scans) { c.scans.Store(&scans) }

func (c *Controller) scanOf(image Ref) (text string, rejected time.Time) {
	if scans := c.scans.Load(); scans != nil {
		return (*scans).Report(image)
	}
	return "", time.Time{}
}

// Reject keeps an image in quarantine until it is admitted, and reports whether it has. An image that is already served stays served,
// because workloads may have to restart from it.
func (c *Controller) Reject(ctx context.Context, image Ref) (isHeld bool, err error) {
	rule := c.RuleOf(image)
	if rule == nil || rule.DryRun || c.passesAge(image, rule) || c.o.AdmittedElsewhere != nil && c.o.AdmittedElsewhere(ctx, image) {
		return false, nil
	}
	return true, c.AdmitOrdered(AdmissionRecord{Registry: image.Registry, Repo: image.Repo, Digest: image.Digest, Rejected: true})
}

// rejectionOf returns a scanner's rejection of an image, unless the image was admitted afterwards.
func (c *Controller) rejectionOf(image Ref) string {
	text, rejected := c.scanOf(image)
	if rejected.IsZero() {
		return ""
	}
	if admitted := c.admissions.history.Of(image).Admitted; admitted != nil && admitted.At.After(rejected) {
		return ""
	}
	return text
}

// WithRejection adds to a manifest that a client gets that a scanner has rejected it.
func (c *Controller) WithRejection(req Request, served store.Result) store.Result {
	if c.scans.Load() == nil || c.RuleOf(req.Ref) == nil {
		return served
	}
	rejection := c.rejectionOf(req.Ref.At(served.Digest))
	if rejection != "" || served.Reason != nil && served.Reason.Rejected != "" { // that of another member may be outdated
		served.Reason = amended(served.Reason, func(r *content.Reason) { r.Rejected = rejection })
	}
	return served
}

// RejectedButServed returns a scanner's rejection of an image that nothing blocks, as far as this member knows without a request.
func (c *Controller) RejectedButServed(image Ref) string {
	rule, rejection := c.RuleOf(image), c.rejectionOf(image)
	if rule == nil || rejection == "" || c.Recalls.ofDigest(c.Recalls.List.Current.Load(), image, image.Digest) != nil {
		return ""
	}
	if rule.DryRun || c.passesAge(image, rule) && c.knownUnsigned(image, rule) == nil {
		return rejection
	}
	return ""
}
