package feature

import (
	"net/http"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// ServeDescription answers with the OpenAPI description of the admin API, with the parts that features have added.
func (r *Routes) ServeDescription(w http.ResponseWriter, _ *http.Request) {
	text, err := r.description()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/yaml") // RFC 9512
	_, _ = w.Write(text)                               // an error means that the client left
}

func (r *Routes) description() ([]byte, error) {
	var all yaml.Node
	if err := yaml.Unmarshal([]byte(admin.OpenAPI()), &all); err != nil {
		return nil, err
	}
	for _, text := range r.Descriptions {
		var part yaml.Node
		if err := yaml.Unmarshal([]byte(text), &part); err != nil {
			return nil, err
		}
		addKeys(all.Content[0], part.Content[0])
	}
	return yaml.Marshal(&all)
}

// addKeys adds the keys of one mapping to another. If both have a key, its mappings are joined in the same way.
func addKeys(to, from *yaml.Node) {
	values := map[string]*yaml.Node{}
	for pair := range slices.Chunk(to.Content, 2) {
		values[pair[0].Value] = pair[1]
	}
	for pair := range slices.Chunk(from.Content, 2) {
		if value := values[pair[0].Value]; value != nil {
			addKeys(value, pair[1])
		} else {
			to.Content = append(to.Content, pair...)
		}
	}
}
