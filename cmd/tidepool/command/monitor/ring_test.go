package monitor

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
)

func TestRingCommand(t *testing.T) {
	doc := members.Ring{Self: "m1", Members: []members.MemberStatus{{Name: "m1"}, {Name: "m2"}}, Owners: []string{"m2", "m1"}}
	for head, of := range map[string]*string{"BLOB": &doc.Digest, "TAGS, MANIFESTS AND LISTS OF": &doc.Repo} {
		*of = "what was asked for"
		var page bytes.Buffer
		if err := showRing(&page, doc); err != nil {
			t.Fatal(err)
		}
		*of = ""
		lines := strings.Split(strings.TrimSpace(page.String()), "\n")
		if row := strings.Join(strings.Fields(lines[len(lines)-1]), " "); row != "what was asked for m2 m1" || !strings.Contains(page.String(), head) || !strings.Contains(page.String(), "m1 (this one)") {
			t.Errorf("%s:\n%s", head, page.String())
		}
	}
}
