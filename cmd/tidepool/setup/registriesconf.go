package setup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// registryTable is what a registries.conf says about the images with a prefix.
type registryTable struct {
	Prefix string
	endpoint
	Mirror []endpoint

	file string
}

type endpoint struct {
	Location string
	Insecure bool
}

// locations are those of the table's mirrors.
func (t registryTable) locations() (all []string) {
	for _, m := range t.Mirror {
		all = append(all, m.Location)
	}
	return all
}

func readTables(file string) ([]registryTable, error) {
	var said struct{ Registry []registryTable }
	_, err := toml.DecodeFile(file, &said)
	return said.Registry, err
}

// tablesIn returns the tables that count, of files that can be read: for each prefix the last one.
func tablesIn(files []string) (all []registryTable) {
	for _, file := range files {
		tables, _ := readTables(file)
		for _, t := range tables {
			t.Prefix, t.file = cmp.Or(t.Prefix, t.Location), file
			all = append(slices.DeleteFunc(all, func(o registryTable) bool { return o.Prefix == t.Prefix && o.file != file }), t)
		}
	}
	return all
}

// tableMirrors reads registries.conf and the files beside it.
func (c client) tableMirrors() (all []Mirror) {
	files := c.registriesConfs()
	for _, file := range files {
		if _, err := readTables(file); err != nil {
			all = append(all, c.unusable(file, fmt.Errorf("%s cannot pull anything while it cannot read this: %w", c.name, err))...)
		}
	}
	for _, t := range tablesIn(files) {
		registry, _, _ := strings.Cut(t.Prefix, "/")
		itself := t.Location == "" || strings.HasPrefix(t.Location+"/", registry+"/")
		asked := t.Mirror
		if !itself && !slices.Contains(t.locations(), t.Location) {
			asked = append(asked, t.endpoint)
		}
		for _, e := range asked {
			m := c.mirror(t.file, registry, e.Location, scheme(e.Insecure))
			m.Alone = !itself
			switch {
			case strings.Contains(e.Location, "://"):
				m.Err = fmt.Errorf("%s cannot pull anything while location is %q: remove the scheme, and set insecure = true if the server has no TLS",
					c.name, e.Location)
			case strings.HasPrefix(e.Location, "["):
				m.Err = fmt.Errorf("%s cannot pull anything while location is %q: use a host name instead of an IPv6 address", c.name, e.Location)
			case strings.HasPrefix(m.Prefix+"/", "v2/"):
				m.Fault = fmt.Errorf("%s adds /v2 itself: remove it from %q", c.name, e.Location)
			}
			all = append(all, m)
		}
	}
	return all
}
