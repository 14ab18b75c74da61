package outagesim

import (
	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// visibility stands in for the verdicts of a server with a Docker Hub account, so that the cache treats public repositories as it does there.
// It is always right, because no repository here turns private or public. Package twinsim checks how a server finds that out.
type visibility struct{ origin *origintest.Origin }

var _ cache.Visibility = (*visibility)(nil)

func (v *visibility) isPrivate(repo content.Ref) bool { return v.origin.IsPrivate(repo.Repo) }

func (v *visibility) Publicity(repo content.Ref) (p content.Publicity, isTracked bool) {
	return content.Publicity{IsPublic: !v.isPrivate(repo)}, true
}

func (*visibility) HadPushes(content.Ref) bool { return false }
func (*visibility) HidesPushes(string) bool    { return false }
func (*visibility) Verdict(content.Ref) string { return "" }
func (*visibility) Learn(content.Ref, string)  {}
