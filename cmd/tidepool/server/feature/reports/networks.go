package reports

import (
	"cmp"
	"net/netip"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/metrics"
)

// unnamed is the row for clients outside all named networks.
const unnamed = "no name"

// countedAs returns what a client is counted under: its address, which stands for its /24 or /64, or a named network that is smaller.
func countedAs(named config.Networks, client string) string {
	if _, network := named.Of(client); network.IsValid() && network.Bits() > metrics.NetworkBits(network.Addr()) {
		return network.String()
	}
	return client
}

// byName returns the sums of the named networks. They are added up for each report, so a new name also applies to earlier days.
func byName(named config.Networks, clients []metrics.TrafficRow) []metrics.TrafficRow {
	if len(named) == 0 {
		return nil
	}
	return metrics.SumsBy(clients, func(row string) []string {
		network, _ := netip.ParsePrefix(row) // the row for all further networks is in none
		name, _ := named.Around(network)
		return []string{cmp.Or(name, unnamed)}
	})
}
