package reports

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// seenClients remembers when clients have pulled, to find those that do so no more.
type seenClients struct {
	mu      sync.Mutex // guards the fields below
	all     map[string]seenClient
	hidden  uint64 // requests since the start that a proxy has passed on without naming the client
	changed bool
}

// seenClient is a client by its address.
type seenClient struct {
	Days int       `json:"days"` // on which it has pulled
	Last time.Time `json:"last"` // pull
	// Refused is why its last pull was refused; empty: it was not.
	Refused string `json:"refused,omitempty"`
}

const (
	// maxSeenClients limits the number of clients. Those that were not seen for longest are forgotten first.
	maxSeenClients = 10_000
	// A client that has pulled on regularDays and then not for awayAfter does not use the cache any more.
	regularDays = 3
	awayAfter   = 7 * 24 * time.Hour
	// A client whose last pull was refused, and that did not ask again for elsewhereAfter, may have asked the registry.
	elsewhereAfter = time.Hour

	secondsPerDay = 24 * 60 * 60
)

// newSeenClients reads what written has returned. After an error no client is known.
func newSeenClients(state []byte) (s *seenClients, err error) {
	s = &seenClients{}
	if len(state) > 0 {
		err = json.Unmarshal(state, &s.all)
	}
	if err != nil || s.all == nil {
		s.all = map[string]seenClient{}
	}
	return s, err
}

func (s *seenClients) written() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.changed {
		return nil
	}
	s.changed = false
	b, _ := json.Marshal(s.all) // it has only numbers and strings
	return b
}

// add counts a client's pull. Another member counts those that it passes on.
func (s *seenClients) add(x *feature.Use) {
	if x.Method != http.MethodGet || x.Ref.Kind != content.KindManifest || x.Client == "" || feature.IsUnanswered(x.Status) {
		return
	}
	now := x.At.UTC()
	isHidden := !access.AddressOf(x.Request).IsValid()
	s.mu.Lock()
	defer s.mu.Unlock()
	if isHidden {
		s.hidden++
		return
	}
	c, known := s.all[x.Client]
	if !known && len(s.all) >= maxSeenClients {
		s.forget()
	}
	if c.Last.Unix()/secondsPerDay != now.Unix()/secondsPerDay {
		c.Days++
	}
	c.Last, c.Refused = now, ""
	if x.Status >= http.StatusBadRequest && x.Status != http.StatusNotFound && x.Err != nil {
		c.Refused = content.OneLine(feature.Reason(x.Exchange))
	}
	s.all[x.Client], s.changed = c, true
}

// forget removes a tenth of the clients. s.mu must be held.
func (s *seenClients) forget() {
	names := slices.SortedFunc(maps.Keys(s.all), func(a, b string) int { return s.all[a].Last.Compare(s.all[b].Last) })
	for _, name := range names[:maxSeenClients/10] {
		delete(s.all, name)
	}
}

// MissingClients is the document GET /api/v1/clients.
type MissingClients struct {
	Schema  int             `json:"schema"`
	Known   int             `json:"known"`   // clients that have pulled
	Hidden  uint64          `json:"hidden"`  // requests by way of proxies that do not say whose they are
	Missing []MissingClient `json:"missing"` // those that do not use the cache any more
	Silent  []string        `json:"silent,omitempty"`
}

// MissingClient is a client that does not use the cache any more.
type MissingClient struct {
	Client string    `json:"client"`
	Days   int       `json:"days"` // on which it has pulled
	Last   time.Time `json:"last_pull"`
	Why    string    `json:"why"`
}

// memberClients is what a member tells another one.
type memberClients struct {
	Clients map[string]seenClient `json:"clients"`
	Hidden  uint64                `json:"hidden"`
}

func (s *seenClients) report() memberClients {
	s.mu.Lock()
	defer s.mu.Unlock()
	return memberClients{maps.Clone(s.all), s.hidden}
}

// add adds what another member knows: a client may have changed to that one.
func (m *memberClients) add(o memberClients) {
	m.Hidden += o.Hidden
	for name, c := range o.Clients {
		if own, known := m.Clients[name]; known {
			days := max(own.Days, c.Days)
			if own.Last.After(c.Last) {
				c = own
			}
			c.Days = days
		}
		m.Clients[name] = c
	}
}

// missing returns the clients that do not use the cache any more, the last ones first.
func (m memberClients) missing(now time.Time) []MissingClient {
	list := []MissingClient{}
	for name, c := range m.Clients {
		away, why := now.Sub(c.Last), ""
		switch {
		case c.Refused != "" && away >= elsewhereAfter:
			why = "its last pull was denied, and it has not tried again: " + c.Refused
		case c.Days >= regularDays && away >= awayAfter:
			why = "it has not pulled since"
		default:
			continue
		}
		list = append(list, MissingClient{name, c.Days, c.Last, why})
	}
	slices.SortFunc(list, func(a, b MissingClient) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Client, b.Client)) })
	return list
}

const memberClientsPath = "/clients" // GET: memberClients

// missingClients returns the clients that do not use the cache any more, at all members.
func (s *service) missingClients(req *http.Request) (doc MissingClients, err error) {
	if !s.Live().ShowsClients(req) {
		return doc, errors.New("client addresses are shown only on this host, because there are no access.rules")
	}
	all := s.clients.report()
	s.AddOthers(req.Context(), http.MethodGet, memberClientsPath, nil, &all,
		func(all *memberClients, others map[string]memberClients, silent []string) {
			doc.Silent = silent
			for _, other := range others {
				all.add(other)
			}
		})
	doc.Schema, doc.Known, doc.Hidden, doc.Missing = feature.Schema, len(all.Clients), all.Hidden, all.missing(s.Now())
	return doc, nil
}
