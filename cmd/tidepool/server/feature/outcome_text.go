package feature

import (
	"cmp"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Sentences describes the outcome for a name, without periods. isHosted says that its registry has no upstream.
func (o Outcome) Sentences(name content.Ref, isHosted bool) []string {
	return append([]string{o.summary(name, isHosted)}, o.Caveats(name)...)
}

// Caveats returns what an operator should know about the image that clients get, as sentences without periods.
func (o Outcome) Caveats(name content.Ref) (all []string) {
	if o.Failure == "" && o.Reason != nil && o.Reason.Early {
		all = append(all, "The image that clients get is not quarantined although it is new, because the tag has no older image to serve. "+
			"An earlier image counts only if the tag pointed to it for 12 hours")
	}
	if o.Rejection() != "" {
		all = append(all, "The image that clients get is still served although it was "+o.Rejection()+". To block it, run "+
			"tidepool recall "+name.At(o.Digest).String()+" --because REASON")
	}
	for _, p := range o.RecalledPlatforms {
		all = append(all, "The index that clients get is still served although its platform "+cmp.Or(p.Platform, p.Digest.String())+" was recalled ("+
			p.Reason+"), so nodes of that platform fail, or get it from the registry. To block the index on all platforms, run "+
			"tidepool recall "+name.At(p.Digest).String()+" --because REASON")
	}
	return all
}

func (o Outcome) summary(name content.Ref, isHosted bool) string {
	switch {
	case o.Failure == Unknown:
		return "Only a pull can tell, because the image or its signature has yet to be fetched from " + name.Registry
	case o.IsBlocked():
		return "A pull is denied: " + o.Message
	case o.Fails():
		return "A pull fails: " + o.Message
	case name.Tag == "":
		return "A digest always refers to the same image"
	case isHosted && o.State() == "":
		return "The tag was pushed or imported here, and has no upstream"
	case o.Cause() != "":
		return Describe(name, o.Reason)
	case o.Moved:
		return "The tag has moved at " + cmp.Or(o.Endpoint, name.Registry) + ". The next pull fetches the new image if the pull rate limit allows it"
	}
	return "This is the digest that " + cmp.Or(o.Endpoint, name.Registry) + " last reported for the tag"
}

// Describe returns why a tag does not resolve to its upstream's digest, as a sentence without its period; "" if it does.
func Describe(tag content.Ref, r *content.Reason) string {
	if r == nil {
		return ""
	}
	detail := ""
	if r.Detail != "" {
		detail = " (" + r.Detail + ")"
	}
	const earlier = "Clients get an earlier image, because the newer one "
	switch r.Cause {
	case content.NewerWaits:
		if r.Time.IsZero() {
			return earlier + "is quarantined until it is admitted" + detail
		}
		return earlier + "is quarantined until " + r.Time.UTC().Format("2006-01-02 15:04 UTC") + detail
	case content.NewerRecalled:
		return earlier + "was recalled" + detail
	case content.NewerUnsigned:
		return earlier + "is admitted, but not signed"
	case content.NewerUnavailable:
		return earlier + "is not fully cached and " + tag.Registry + " cannot supply it at present"
	case content.TagDeleted:
		return "The tag was deleted at " + tag.Registry + ", so clients get the cached copy"
	case content.TagRefused:
		return "The tag was deleted at " + tag.Registry + " or is no longer public, so clients get the cached copy"
	case content.TagSetHere:
		return "The tag was pushed or imported here, or set with tidepool tag, so it does not follow " + tag.Registry
	}
	return string(r.Cause)
}
