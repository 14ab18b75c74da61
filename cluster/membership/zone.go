package membership

import "strings"

// ZoneOf returns the zone of a location such as "eu-west-1a/node-3", which is all but its last component. A location with one component is
// a zone itself.
func ZoneOf(location string) string {
	zone, _, _ := strings.CutLast(location, "/")
	return zone
}
