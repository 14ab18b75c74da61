package openapi

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"
)

type base struct {
	At time.Time `json:"at,omitzero"`
}

type item struct {
	Size int64 `json:"size"`
}

type document struct {
	base
	Items []struct {
		State string `json:"state"`
	} `json:"items"`
	Largest *item `json:"largest,omitempty"`
	Here    bool  `json:"here"`
	Secret  bool  `json:"-"`
}

func describe(fields string) ([]byte, error) {
	return Document([]Part{
		{"components: {schemas: {Document: {x-type: openapi.document}, Item: {x-type: openapi.item}}}", []any{document{}}},
		{"components: {schemas: {Document: {x-fields: " + fields + "}}}", nil},
	})
}

func TestSchemasFollowTypesAndNotes(t *testing.T) {
	text, err := describe("{here: false, largest: If any., 'items[].state': {enum: [ready]}}")
	if err != nil {
		t.Fatal(err)
	}
	const expected = `
components:
  schemas:
    Item: {type: object, additionalProperties: false, required: [size], properties: {size: {type: integer, format: int64}}}
    Document:
      type: object
      additionalProperties: false
      required: [items]
      properties:
        at: {type: string, format: date-time}
        largest: {allOf: [{$ref: "#/components/schemas/Item"}], description: If any.}
        items:
          type: array
          items: {type: object, additionalProperties: false, required: [state], properties: {state: {type: string, enum: [ready]}}}
`
	var got, want any
	if yaml.Unmarshal(text, &got) != nil || yaml.Unmarshal([]byte(expected), &want) != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got:\n%s\nwant:%s", text, expected)
	}
}

func TestNotesMustMatchTheTypes(t *testing.T) {
	if _, err := describe("{renamed: It is gone.}"); err == nil || !strings.Contains(err.Error(), "renamed") {
		t.Errorf("a note about no field: %v", err)
	}
	if _, err := Document([]Part{{YAML: "schema: {x-type: openapi.item}"}}); err == nil || !strings.Contains(err.Error(), "openapi.item") {
		t.Errorf("a type that was not passed: %v", err)
	}
}
