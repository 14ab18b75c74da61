package feature

import (
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// ListsPath is followed by a slash and the name of a list of images in use.
const ListsPath = "/api/v1/lists"

var listName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// CheckListName returns an error if a list may not have this name.
func CheckListName(name string) error {
	if !listName.MatchString(name) {
		return fmt.Errorf("%q is not the name of a list: use up to 63 letters, digits, dots, underscores and dashes", name)
	}
	return nil
}

// HandleList adds the route PUT /api/v1/lists/{name} with a suffix to the admin API, and to the clients' listener for that list's token.
func (h *Host) HandleList(l *Live, r *Routes, suffix string, handler http.HandlerFunc) {
	r.Handle("PUT "+ListsPath+"/{name}"+suffix, handler)
	if len(l.Config.InUse.Lists) == 0 {
		return
	}
	next := r.Clients
	r.Clients = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		name, isList := strings.CutPrefix(req.URL.Path, ListsPath+"/")
		name, hasSuffix := strings.CutSuffix(name, suffix)
		isRoute := isList && hasSuffix && !strings.Contains(name, "/")
		if !isRoute || req.URL.Host != "" || req.Method != http.MethodPut {
			next.ServeHTTP(w, req)
			return
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		if !h.hasListToken(l, name, req) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusForbidden)
			const why = "this listener accepts only the token in in_use.lists.NAME.token_file for this list"
			_ = json.NewEncoder(w).Encode(map[string]any{"schema": Schema, "error": why}) // an error means that the client left
			return
		}
		req.SetPathValue("name", name)
		handler(w, req)
	})
}

// A token is not rate-limited, so it must be too long to guess.
const minToken, maxToken = 16, 4 << 10

// hasListToken reports whether a request has the token of a list. The file is read each time, so that the token can be rotated.
func (h *Host) hasListToken(l *Live, name string, req *http.Request) bool {
	given, ok := strings.CutPrefix(req.Header.Get("Authorization"), "Bearer ")
	list := l.Config.InUse.Lists[name]
	if !ok || list == nil {
		return false
	}
	text, _, err := textfile.ReadLatest(list.TokenFile, maxToken)
	token := strings.TrimSpace(textfile.Secret(text))
	if err == nil && len(token) < minToken {
		err = fmt.Errorf("%s has fewer than %d characters", list.TokenFile, minToken)
	}
	if err != nil {
		h.Log.Warn("a list cannot be replaced, because its token_file is unusable", zap.String("list", name), zap.Error(err))
		return false
	}
	return subtle.ConstantTimeCompare([]byte(given), []byte(token)) == 1
}
