package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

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
	return o.c.eachOther(ctx, func(ctx context.Context, m cluster.Member) error { return ask(ctx, m.Name) })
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
