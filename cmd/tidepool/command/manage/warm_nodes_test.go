package manage

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

func TestListAndNodesReachTheSameMember(t *testing.T) {
	senders := make(chan string, 10)
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		senders <- r.RemoteAddr
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"schema": 1}`)
	}))
	defer balancer.Close()
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	cmd.SetOut(io.Discard)
	cmd.Flags().AddFlag(&pflag.Flag{Name: "list", Changed: true})
	find := func() (*cli.AdminClient, error) { return cli.AdminAt(balancer.URL), nil }
	list := listFlags{name: "prod", clear: true}
	if err := list.replace(cmd, find, nil, nil, nil, false); err != nil || len(senders) != 2 {
		t.Fatalf("got %v after %d requests, want one for the list and one for its nodes", err, len(senders))
	}
	if first, second := <-senders, <-senders; first != second {
		t.Errorf("the requests came from %s and %s, want one connection", first, second)
	}
}
