package inuse

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// owners are members that have what they own, except for one part.
type owners struct {
	shared.Members
	ring    *membership.Ring
	missing content.Ref
	asked   atomic.Int32
}

func (*owners) Self() string { return "self" }

func (o *owners) Ask(_ context.Context, member, _ string, question, answer any) error {
	o.asked.Add(1)
	parts := question.(cache.InUseQuestion).Parts
	reply := make(cache.InUseReply, len(parts))
	for i, part := range parts {
		reply[i].Servable = part != o.missing && o.ring.Owners(cluster.KeyOf(part), 1)[0].Name == member
	}
	*answer.(*cache.InUseReply) = reply
	return nil
}

func TestCompleteImageIsCheckedAtItsOwnersOnly(t *testing.T) {
	var members []cluster.Member
	for n := range 200 {
		members = append(members, cluster.Member{Name: fmt.Sprint("m", n), State: cluster.Ready})
	}
	others := &owners{ring: cluster.NewRing(members)}
	var q cache.InUseQuestion
	for n := range 10 {
		q.Parts = append(q.Parts, content.Ref{Registry: "r.test", Repo: "app", Kind: content.KindBlob, Digest: content.Sum([]byte{byte(n)})})
	}
	reply, isSettled := askOwners(t.Context(), others, time.Minute, others.ring, q)
	if !isSettled || len(reply) != 10 || !reply[9].Servable || others.asked.Load() > 10 {
		t.Errorf("want ten servable parts by ten requests at most, got %v by %d", reply, others.asked.Load())
	}
	if _, isSettled := askOwners(t.Context(), others, time.Minute, others.ring, cache.InUseQuestion{Parts: q.Parts, Handed: true}); isSettled {
		t.Error("only the owners were asked whether a node runs an image")
	}
	others.missing = q.Parts[3]
	if _, isSettled := askOwners(t.Context(), others, time.Minute, others.ring, q); isSettled {
		t.Error("only its owner was asked for a missing part")
	}
}
