package web

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"net/http"
	"path"
)

//go:embed page
var files embed.FS

// contentTypes maps the name of each served file to its content type.
var contentTypes = map[string]string{
	"index.html": "text/html; charset=utf-8",
	"page.css":   "text/css; charset=utf-8",
	"console.js": "text/javascript; charset=utf-8",
	"ask.js":     "text/javascript; charset=utf-8",
	"page.js":    "text/javascript; charset=utf-8",
	"plot.js":    "text/javascript; charset=utf-8",
}

// policy is the Content-Security-Policy. It allows only what the page needs.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// asset is an embedded file with its ETag and content type.
type asset struct {
	body        []byte
	etag        string
	contentType string
}

// Handler serves the page at / and its files below /web/. It is safe for
// concurrent use.
func Handler() http.Handler {
	assets := map[string]asset{}
	for name, kind := range contentTypes {
		body, err := fs.ReadFile(files, "page/"+name)
		if err != nil {
			panic("web: " + err.Error()) // unreachable: the file is embedded
		}
		sum := sha256.Sum256(body)
		assets[name] = asset{body: body, etag: `"` + hex.EncodeToString(sum[:8]) + `"`, contentType: kind}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name := path.Base(r.URL.Path)
		if r.URL.Path == "/" {
			name = "index.html"
		}
		a, ok := assets[name]
		if !ok {
			http.NotFound(w, r)
			return
		}
		h := w.Header()
		h.Set("Content-Type", a.contentType)
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache") // always revalidate, because lsnode may have been upgraded
		h.Set("ETag", a.etag)
		if r.Header.Get("If-None-Match") == a.etag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		_, _ = w.Write(a.body) // the browser may have disconnected
	})
}
