// Package page has the web page of the admin listener. It shows what the admin API says, and needs nothing from elsewhere.
package page

import (
	"embed"
	"net/http"
	"path"
	"strings"
)

//go:embed index.html page.css *.js
var files embed.FS

// Routes serves the page at / and what it needs below /page/. charts returns a chart as SVG, by its name; "": there is none.
func Routes(mux *http.ServeMux, charts func(name string) string) {
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { send(w, r, "index.html") })
	mux.HandleFunc("GET /page/{file}", func(w http.ResponseWriter, r *http.Request) {
		name, isChart := strings.CutSuffix(r.PathValue("file"), ".svg")
		if !isChart {
			send(w, r, name)
			return
		}
		svg := charts(name)
		if svg == "" {
			http.NotFound(w, r)
			return
		}
		secure(w, "image/svg+xml")
		// A chart has styles in itself, and no scripts.
		w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
		_, _ = w.Write([]byte(svg)) // an error means that the client left
	})
}

var types = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8"}

func send(w http.ResponseWriter, r *http.Request, name string) {
	b, err := files.ReadFile(name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	secure(w, types[path.Ext(name)])
	_, _ = w.Write(b)
}

// secure has the browser run nothing but the page's own script, and show the page in no other one.
func secure(w http.ResponseWriter, contentType string) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
}
