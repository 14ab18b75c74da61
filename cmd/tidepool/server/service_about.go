package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// About is the document GET /api/v1/about. Clients get a part of it at AboutPath.
type About struct {
	Schema   int      `json:"schema"`
	IDs      []string `json:"ids"`                // one for each member
	URL      string   `json:"url,omitempty"`      // of the clients' listener; without a host if that is the one of the admin listener
	Imported []string `json:"imported,omitempty"` // registries that are not configured and have imported images

	Name      string `json:"name,omitempty"`       // the registry and the repository that ?name= stands for here
	NameError string `json:"name_error,omitempty"` // why it stands for none
}

// AboutPath is where commands that know only the clients' listener ask: for what a name stands for (?name=), or else for the IDs.
const AboutPath = "/v2/_tidepool/about"

func (r *Server) about(l *live) About {
	doc := About{Schema: Schema, IDs: ownID(r.cfg.Data), URL: r.clientsURL(l)}
	for _, p := range r.store.PinsOf(cache.PushOwner) {
		name := p.Ref.Registry
		if name != content.ListsRegistry && l.cfg.Upstreams[name] == nil && !slices.Contains(doc.Imported, name) {
			doc.Imported = append(doc.Imported, name)
		}
	}
	slices.Sort(doc.Imported)
	return doc
}

func (r *Server) clientsURL(l *live) string {
	if u := url.URL(l.cfg.Door.URL); u.Host != "" {
		return u.Scheme + "://" + u.Host
	}
	host, port, _ := net.SplitHostPort(r.Addr.String())
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() || ip.IsLoopback() {
		host = ""
	}
	return SchemeOf(l.cfg) + "://" + net.JoinHostPort(host, port)
}

func mergeAbout(doc *About, others map[string]About, _ []string) {
	for _, other := range others {
		doc.IDs, doc.Imported = append(doc.IDs, other.IDs...), append(doc.Imported, other.Imported...)
	}
	slices.Sort(doc.IDs)
	slices.Sort(doc.Imported)
	doc.Imported = slices.Compact(doc.Imported)
}

// aboutCluster returns the document of all members that answer.
func (r *Server) aboutCluster(ctx context.Context, l *live) About {
	doc := r.about(l)
	others, silent := askOthers[About](ctx, r.cluster, http.MethodGet, "/api/v1/about?here=true", nil)
	mergeAbout(&doc, others, silent)
	return doc
}

// withAbout answers requests for AboutPath, which need no login, and passes on all others.
func (r *Server) withAbout(l *live, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path != AboutPath || req.URL.Host != "" || req.Method != http.MethodGet {
			next.ServeHTTP(w, req)
			return
		}
		doc := About{Schema: Schema, IDs: []string{}}
		if name := req.URL.Query().Get("name"); name == "" {
			doc.IDs = r.aboutCluster(req.Context(), l).IDs
		} else if registry, repo, err := r.imageName(req, l, name); err != nil {
			doc.NameError = err.Error()
		} else {
			doc.Name = registry + "/" + repo
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		_ = json.NewEncoder(w).Encode(doc) // an error means that the client left
	})
}

// imageName returns what a name stands for in a client's request. A registry that is not configured counts if images of it were imported.
func (r *Server) imageName(req *http.Request, l *live, name string) (registry, repo string, err error) {
	registry, repo, err = ImageName(l.cfg)(name)
	host := strings.ToLower(req.Host)
	if own := cmp.Or(l.cfg.Hosts[host], l.cfg.Hosts[(&url.URL{Host: host}).Hostname()]); own != "" {
		return ImageName(l.cfg)(own + "/" + strings.TrimPrefix(name, own+"/"))
	}
	first, _, _ := strings.Cut(name, "/")
	if err != nil && slices.Contains(r.aboutCluster(req.Context(), l).Imported, first) {
		return importedName(l.cfg)(name)
	}
	return registry, repo, err
}

// idFile is the file in the data directory that tells this server from others. Members' names do not: they repeat from site to site.
const idFile = "id"

var makingID sync.Mutex

// ownID returns the ID of the server with this data directory, and makes one when it is first needed. There is none if it cannot be kept.
func ownID(data string) []string {
	makingID.Lock()
	defer makingID.Unlock()
	file := filepath.Join(data, idFile)
	text, _ := os.ReadFile(file) // a lost ID only makes the next export larger
	id := strings.TrimSpace(string(text))
	if !content.ValidTag(id) {
		id = rand.Text()
		if system.ReplaceFile(file, []byte(id+"\n"), 0o600, nil) != nil {
			return []string{}
		}
	}
	return []string{id}
}
