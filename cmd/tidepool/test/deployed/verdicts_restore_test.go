package deployed

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// backUp returns the requests that restore the decisions and the pins of the first member.
func (s *mixedSite) backUp() (orders []string) {
	m := s.Members[0]
	var catalog backup.Catalog
	s.Must(json.NewDecoder(strings.NewReader(s.admin(backup.CatalogPath))).Decode(&catalog))
	encode := func(value any) string {
		text, err := json.Marshal(value)
		s.Must(err)
		return string(text)
	}
	orders = append(orders, encode(backup.Order{Decisions: catalog.Decisions}))
	for _, record := range catalog.Decisions.Pins {
		order := encode(backup.Order{Pin: &record, WithContent: true})
		for _, part := range feature.PinOf(record).Parts {
			_, body := s.send(m, Developer, "GET", m.AdminURL()+backup.ContentURL(part.Content(), 0), "")
			order += encode(body[:part.Size])
		}
		orders = append(orders, order)
	}
	return orders
}

func TestRestoredPinsOfPublicRepositoriesStayOpenInAnOutage(t *testing.T) {
	for name, configure := range map[string]func(*Instance){"with an account": asItIs, "without an account": withoutAccount} {
		t.Run(name, func(t *testing.T) {
			onOneAndThree(t, configure, func(s *mixedSite) {
				r, closed, m := s.repos[0], s.repos[1], s.Members[0]
				hasAccount := m.Settings.In("upstreams", Hub)["credentials"] != nil
				s.fetch(m, r, r.images[0], byPin)
				if hasAccount {
					s.fetch(m, closed, closed.images[0], byPin)
				}
				orders := s.backUp()
				s.Hub.When().Status(http.StatusServiceUnavailable)
				s.replaceDisks()
				for _, order := range orders {
					if status, body := s.send(m, Developer, "POST", m.AdminURL()+backup.RestorePath, order); status != http.StatusOK {
						s.T.Fatalf("the restore got %d %s", status, body)
					}
				}
				for range 2 {
					time.Sleep(time.Minute)
					for _, m := range s.Members {
						for _, path := range r.images[0].paths(r.name) {
							if status, body := s.send(m, "", "GET", path, ""); status != http.StatusOK {
								s.T.Errorf("%s at %s: got %d %.200s", path, m.Host, status, body)
							}
						}
					}
					s.expectDenied(closed.name, closed.images[0])
					s.pause(48 * time.Hour)
				}
			})
		})
	}
}
