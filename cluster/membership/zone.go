package membership

import "strings"

// ZoneOf returns the zone of a location such as "eu-west-1a/node-3", which is all but its last component. A location with one component is
// a zone itself.
func ZoneOf(location string) string {
	if i := strings.LastIndexByte(location, '/'); i >= 0 {
		return location[:i]
	}
	return location
}
