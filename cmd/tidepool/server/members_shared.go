package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

// otherMembers are the other members as features and shared lists know them.
type otherMembers struct{ c *clusterNode }

// otherMembers returns the other members, also of a server that is in no cluster.
func (c *clusterNode) otherMembers() shared.Members {
	if c == nil {
		return shared.Nobody
	}
	return otherMembers{c}
}

func (o otherMembers) Self() string { return o.c.name }

func (o otherMembers) Others() (names []string) {
	v := o.c.members.View()
	for name := range v.Members {
		if name != v.Self {
			names = append(names, name)
		}
	}
	return names
}

func (o otherMembers) Changed() <-chan struct{} { return o.c.members.Changed() }

func (o otherMembers) Each(ctx context.Context, ask func(ctx context.Context, member string) error) (silent []string) {
	return o.EachWithin(ctx, memberTimeout, ask)
}

func (o otherMembers) EachWithin(ctx context.Context, limit time.Duration, ask func(context.Context, string) error) (silent []string) {
	return o.c.eachOtherWithin(ctx, limit, func(ctx context.Context, m cluster.Member) error { return ask(ctx, m.Name) })
}

func (o otherMembers) Ask(ctx context.Context, member, path string, question, answer any) error {
	m, there := o.c.members.View().Members[member]
	if !there {
		return fmt.Errorf("%s has left", member)
	}
	body, err := json.Marshal(question)
	if err != nil {
		return err
	}
	status, text, err := o.c.router.Remotes.AskOperator(ctx, m, http.MethodPost, path, body)
	switch {
	case errors.Is(err, cluster.ErrEarlierVersion), status == http.StatusNotFound, status == http.StatusMethodNotAllowed:
		return fmt.Errorf("%s: %w", member, shared.ErrUnknownQuestion)
	case err != nil:
		return err
	case status != http.StatusOK:
		return fmt.Errorf("%s: %s", member, strings.TrimSpace(string(text)))
	}
	return json.Unmarshal(text, answer)
}

// passToOwner has the member that owns a tag carry out an order. done is false if that is this one.
func (c *clusterNode) passToOwner(ctx context.Context, tag content.Ref, path string, order any) (answer any, done bool, err error) {
	if c == nil {
		return nil, false, nil
	}
	owners := c.router.Order(tag)
	if len(owners) == 0 || owners[0] == c.name {
		return nil, false, nil
	}
	answer, err = c.passOn(ctx, owners[0], path, order)
	return answer, true, err
}

// listsWait is how long a member that starts waits for the lists of the others; listsWaitNew is for one that has never met any. Tests
// have more time.
var listsWait, listsWaitNew = 3 * time.Second, time.Second

// metHint is the key of a hint: there have been other members.
const metHint = "recalls exchanged"

// awaitLists waits until this server has the lists of another member and of the bucket, before it serves clients: its disk may be new.
func (r *Server) awaitLists() {
	defer r.lists.AwaitBucket()
	if r.cluster == nil {
		return
	}
	r.lists.Go(func(ctx context.Context) {
		if len(r.lists.Await(ctx)) == 0 {
			r.store.LeaveHint(metHint, "yes")
		}
	})
	limit := listsWait
	if r.store.Hint(metHint) == "" {
		if len(r.cfg.Cluster.Join)+r.cluster.others() == 0 {
			return
		}
		limit = listsWaitNew
	}
	ctx, cancel := context.WithTimeout(r.ends, limit)
	defer cancel()
	if unasked := r.lists.Await(ctx); len(unasked) > 0 {
		r.log.Warn("no other member has sent its lists: serving by those of this one", zap.Strings("lists", unasked))
	}
}

// learnLists waits for the lists of another member, before this one owns tags.
func (r *Server) learnLists(ctx context.Context) {
	if r.live.Load().admitRule != nil && r.cluster.others() > 0 {
		ctx, cancel := context.WithTimeout(ctx, listsWait)
		defer cancel()
		r.lists.Await(ctx)
	}
}
