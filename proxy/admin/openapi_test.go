package admin

import (
	"maps"
	"net/http"
	"slices"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// TestDescribed checks that the description contains exactly the paths of the handler, and those that the server's features add.
func TestDescribed(t *testing.T) {
	doc, err := openapi3.NewLoader().LoadFromData([]byte(openapi))
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil {
		t.Error(err)
	}
	var described []string
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			described = append(described, method+" "+path)
		}
	}
	paths := slices.Collect(maps.Keys(Handler{Metrics: http.NotFoundHandler()}.paths()))
	paths = append(paths, "POST /api/v1/tag")
	for _, name := range []string{"about", "clients", "days", "downloads", "failures", "history", "inventory", "pins", "report", "saved"} {
		paths = append(paths, "GET /api/v1/"+name)
	}
	slices.Sort(described)
	if slices.Sort(paths); !slices.Equal(described, paths) {
		t.Errorf("described are %q\n    there are %q", described, paths)
	}
}
