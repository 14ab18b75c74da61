package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/recalls"
)

func TestManyFormerMembersShareOneLine(t *testing.T) {
	for former, want := range map[int]string{3: "node-2: unknown: it has left", 500: "500 former members: unknown"} {
		doc := recalls.Pulls{Members: []recalls.MemberPulls{{Member: "frozen", Unknown: "it is not responding"}}}
		for i := range former {
			doc.Members = append(doc.Members, recalls.MemberPulls{Member: fmt.Sprint("node-", i), Unknown: "it has left", HasLeft: true})
		}
		var out strings.Builder
		err := ShowPulls(&out, doc)
		if text := out.String(); err != nil || !strings.Contains(text, want) || !strings.Contains(text, "frozen: ") || strings.Count(text, "\n") > 6 {
			t.Errorf("got %v and\n%swant a short list with %q and the frozen member", err, text, want)
		}
	}
}
