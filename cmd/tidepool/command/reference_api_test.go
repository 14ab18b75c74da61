package command

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// openAPI renders a description. It works on YAML nodes, because they keep the order in which fields are written.
type openAPI struct {
	markdown
	root *yaml.Node
}

// apiReference renders the description that a server gives, which includes the routes of all features.
func apiReference(t *testing.T) string {
	s := running(t, origintest.Serve(t, origintest.New()).URL, "")
	var doc yaml.Node
	if err := yaml.Unmarshal(fetched(t, "http://"+s.AdminAddr.String()+"/api/openapi.yaml"), &doc); err != nil {
		t.Fatal(err)
	}
	a := &openAPI{root: doc.Content[0]}
	a.heading(1, "Admin API reference")
	a.prose(a.at("info/description").Value)
	a.text("A running server has the OpenAPI description at `/api/openapi.yaml`. Requests other than GET need `Content-Type: application/json`.")
	a.prose("Many responses have the list `silent`: " + a.at(silentSchema+"/description").Value)
	operations := map[string]*yaml.Node{} // by path, then method
	for route, methods := range imagelist.Children(a.at("paths")) {
		for method, op := range imagelist.Children(methods) {
			if op.Kind == yaml.MappingNode {
				operations[route.Value+" "+strings.ToUpper(method.Value)] = op
			}
		}
	}
	var index [][]string
	details := &openAPI{root: a.root}
	for _, key := range slices.Sorted(maps.Keys(operations)) {
		route, method, _ := strings.Cut(key, " ")
		title := method + " " + route
		index = append(index, []string{linkTo(code(title), title), escaped(imagelist.Child(operations[key], "summary").Value)})
		details.operation(title, operations[key], imagelist.Child(imagelist.Child(a.at("paths"), route), "parameters"))
	}
	a.table([]string{"Route", "Purpose"}, index)
	a.heading(2, "Routes")
	a.WriteString(details.String())
	a.heading(2, "Shared parameters")
	var shared [][]string
	for _, parameter := range imagelist.Children(a.at("components/parameters")) {
		shared = append(shared, a.parameterRow(parameter))
	}
	a.table(parametersHead, shared)
	a.heading(2, "Schemas")
	for name, schema := range imagelist.Children(a.at("components/schemas")) {
		if rows := a.fields("", schema); len(rows) > 0 {
			a.heading(3, name.Value)
			a.prose(imagelist.Child(schema, "description").Value)
			a.table(fieldsHead, rows)
		}
	}
	return a.String()
}

const silentSchema = "components/schemas/Silent"

var (
	fieldsHead     = []string{"Field", "Type", "Description"}
	parametersHead = []string{"Parameter", "Type", "Description"}
)

func (a *openAPI) at(pointer string) *yaml.Node {
	n := a.root
	for key := range strings.SplitSeq(strings.TrimPrefix(pointer, "#/"), "/") {
		n = imagelist.Child(n, key)
	}
	return n
}

func (a *openAPI) resolved(n *yaml.Node) *yaml.Node {
	if ref := imagelist.Child(n, "$ref").Value; ref != "" {
		return a.at(ref)
	}
	return n
}

// bodyOf returns the schema of a request or a response.
func (a *openAPI) bodyOf(n *yaml.Node) *yaml.Node {
	return imagelist.Child(imagelist.Child(imagelist.Child(a.resolved(n), "content"), "application/json"), "schema")
}

func (a *openAPI) operation(title string, op, commonParameters *yaml.Node) {
	a.heading(3, title)
	a.prose(imagelist.Child(op, "summary").Value + ". " + imagelist.Child(op, "description").Value)
	var inputs [][]string
	var shared []string
	for _, p := range slices.Concat(commonParameters.Content, imagelist.Child(op, "parameters").Content) {
		if row := a.parameterRow(a.resolved(p)); a.resolved(p) == p {
			inputs = append(inputs, row)
		} else {
			shared = append(shared, row[0])
		}
	}
	a.table(parametersHead, inputs)
	if len(shared) > 0 {
		a.text(linkTo("Shared parameters", "Shared parameters") + ": " + strings.Join(shared, ", ") + ".")
	}
	a.table([]string{"Request field", "Type", "Description"}, a.fields("", a.resolved(a.bodyOf(imagelist.Child(op, "requestBody")))))
	var failures, outcomes []string
	var fields [][]string
	for status, response := range imagelist.Children(imagelist.Child(op, "responses")) {
		if path.Base(imagelist.Child(response, "$ref").Value) == "error" {
			failures = append(failures, status.Value)
			continue
		}
		text, body := "**"+status.Value+"**: "+escaped(imagelist.Child(a.resolved(response), "description").Value), a.bodyOf(response)
		if imagelist.Child(body, "$ref").Value != "" {
			text += " See " + a.typeOf(body) + "."
		}
		outcomes, fields = append(outcomes, text), append(fields, a.fields("", body)...)
	}
	if len(failures) > 0 {
		outcomes = append(outcomes, "**"+strings.Join(failures, ", ")+"**: "+linkTo("Error", "Error")+".")
	}
	a.text(strings.Join(outcomes, "\n\n"))
	a.table([]string{"Response field", "Type", "Description"}, fields)
}

// parameterRow puts the default beside the name, because two shared parameters differ only in that.
func (a *openAPI) parameterRow(p *yaml.Node) []string {
	schema := imagelist.Child(p, "schema")
	name := code(imagelist.Child(p, "name").Value)
	if value := imagelist.Child(schema, "default").Value; value != "" {
		name += " (default: " + value + ")"
	}
	kind := a.typeOf(schema) + ", in the " + imagelist.Child(p, "in").Value
	if imagelist.Child(p, "required").Value == "true" {
		kind += ", required"
	}
	return []string{name, kind, escaped(imagelist.Child(p, "description").Value)}
}

// fields returns a row for each property of an object, and for those of the objects that are written inside it.
func (a *openAPI) fields(prefix string, schema *yaml.Node) (rows [][]string) {
	for name, property := range imagelist.Children(imagelist.Child(schema, "properties")) {
		if prefix+name.Value == "schema" {
			continue // every response has it
		}
		kind := a.typeOf(property)
		if !slices.ContainsFunc(imagelist.Child(schema, "required").Content, func(n *yaml.Node) bool { return n.Value == name.Value }) {
			kind += ", optional"
		}
		description := cmp.Or(imagelist.Child(property, "description").Value, imagelist.Child(a.resolved(property), "description").Value)
		if a.resolved(property) == a.at(silentSchema) {
			description = "" // the introduction has it
		}
		rows = append(rows, []string{code(prefix + name.Value), kind, escaped(description)})
		rows = slices.Concat(rows, a.fields(prefix+name.Value+".", property), a.fields(prefix+name.Value+"[].", imagelist.Child(property, "items")))
	}
	return rows
}

func (a *openAPI) typeOf(schema *yaml.Node) string {
	if all := imagelist.Child(schema, "allOf").Content; len(all) > 0 {
		schema = all[0]
	}
	if ref := imagelist.Child(schema, "$ref").Value; ref != "" && len(imagelist.Child(a.at(ref), "properties").Content) > 0 {
		return linkTo(path.Base(ref), path.Base(ref))
	}
	schema = a.resolved(schema)
	var values []string
	for _, value := range imagelist.Child(schema, "enum").Content {
		values = append(values, code(value.Value))
	}
	switch kind := imagelist.Child(schema, "type").Value; {
	case len(values) > 0:
		return strings.Join(values, ", ")
	case kind == "array":
		return "array of " + a.typeOf(imagelist.Child(schema, "items"))
	case imagelist.Child(schema, "format").Value == "date-time":
		return "time"
	default:
		return cmp.Or(kind, "object")
	}
}
