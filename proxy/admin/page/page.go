// Package page has the files of the web UI: the console on the admin listener (index.html, page.js), and the start page for developers
// (start.html, start.js). They are plain ES modules without dependencies, so they need no build step and no network.
package page

import (
	"embed"
	"net/http"
	"path"
)

//go:embed *.html page.css icon.svg *.js
var files embed.FS

// Routes serves the page at / and what it needs below /page/.
func Routes(mux *http.ServeMux) {
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { send(w, r, "index.html") })
	mux.HandleFunc("GET /page/{file}", func(w http.ResponseWriter, r *http.Request) { send(w, r, r.PathValue("file")) })
}

var types = map[string]string{
	".html": "text/html; charset=utf-8", ".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml",
}

func send(w http.ResponseWriter, r *http.Request, name string) {
	b, err := files.ReadFile(name)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	secure(w, types[path.Ext(name)])
	_, _ = w.Write(b)
}

// secure has the browser run nothing but the page's own script, and show the page in no other one. Trusted Types without a policy make
// every assignment of HTML text fail, so that text from an image can never become markup.
func secure(w http.ResponseWriter, contentType string) {
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; "+
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-store")
}
