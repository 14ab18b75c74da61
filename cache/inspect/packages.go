package inspect

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
)

// component is a part of an SBOM by CycloneDX.
type component struct {
	Name, Version string
	Components    []component
}

// Packages returns the versions of the packages in an SBOM, by their names.
func Packages(sbom []byte) (map[string]string, error) {
	var doc struct {
		SPDXVersion string
		Packages    []struct{ Name, VersionInfo string }
		BOMFormat   string
		Components  []component
	}
	if err := json.Unmarshal(sbom, &doc); err != nil || doc.SPDXVersion == "" && doc.BOMFormat == "" {
		return nil, errors.New("the SBOM is neither SPDX nor CycloneDX JSON")
	}
	versions := map[string][]string{}
	add := func(name, version string) {
		if name != "" && !slices.Contains(versions[name], version) {
			versions[name] = append(versions[name], version)
		}
	}
	for _, p := range doc.Packages {
		add(p.Name, p.VersionInfo)
	}
	var all func(list []component)
	all = func(list []component) {
		for _, c := range list {
			add(c.Name, c.Version)
			all(c.Components)
		}
	}
	all(doc.Components)
	packages := map[string]string{}
	for name, list := range versions {
		slices.Sort(list)
		packages[name] = strings.Join(list, ", ")
	}
	return packages, nil
}
