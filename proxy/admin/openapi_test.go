package admin

import (
	"maps"
	"net/http"
	"slices"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
)

// TestDescribed checks that the description contains exactly the paths of the handler.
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
	// The tidepool server adds the description of these.
	described = append(described, "GET /api/v1/recalls", "POST /api/v1/admit", "POST /api/v1/pulls", "POST /api/v1/recall")
	slices.Sort(described)
	if paths := slices.Sorted(maps.Keys(Handler{Metrics: http.NotFoundHandler()}.paths())); !slices.Equal(described, paths) {
		t.Errorf("described are %q\n    there are %q", described, paths)
	}
}
