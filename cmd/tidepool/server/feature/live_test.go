package feature

import (
	"context"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// loginRecorder records whether each request may carry credentials.
type loginRecorder struct{ mayLogIn []bool }

func (s *loginRecorder) Resolve(ctx context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	s.mayLogIn = append(s.mayLogIn, !content.RequestOf(ctx, ref).Anonymous)
	return content.Answer{}, nil
}

func (s *loginRecorder) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return s.Resolve(ctx, ref, want)
}

// During an upgrade, a member of 1.4.0 forwards HOST:443 although a rule denies HOST.
func TestOtherSpellingNeverUsesTheCredentials(t *testing.T) {
	private := &config.Upstream{Credentials: []config.Credential{{Username: "site", PasswordFile: "password"}}}
	live := NewLive(config.Config{AnyUpstream: true, Upstreams: map[string]*config.Upstream{"r.corp": private}})
	source := live.Source("r.corp:443").(respelled)
	recorder := new(loginRecorder)
	source.source = recorder
	ref := content.Ref{Registry: "r.corp:443", Repo: "app", Kind: content.KindManifest, Tag: "1"}
	_, _ = source.Resolve(t.Context(), ref, content.Want{})
	_, _ = source.Open(t.Context(), ref, content.Want{})
	if len(recorder.mayLogIn) != 2 || recorder.mayLogIn[0] || recorder.mayLogIn[1] {
		t.Errorf("the requests may log in: %v, want two that may not", recorder.mayLogIn)
	}
}
