package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/httpwire"
)

// CheckOrigin returns an error unless origin is "*" or has the form in which browsers send the Origin
// header. Any other text in [Config.CORSOrigins] would never match.
func CheckOrigin(origin string) error {
	if origin == "*" {
		return nil
	}
	u, err := url.Parse(origin)
	if err != nil || u.Hostname() == "" || origin != u.Scheme+"://"+strings.ToLower(u.Host) ||
		strings.Contains(u.Host, "*") || u.Scheme == "https" && u.Port() == "443" || u.Scheme == "http" && u.Port() == "80" {
		return fmt.Errorf("CORS origin %q: expected * or SCHEME://HOST[:PORT] in lower case, without a path, wildcard or "+
			"default port, as in https://app.example.com", origin)
	}
	return nil
}

// allowOrigins lets web pages from Config.CORSOrigins call h with the given methods, and responds to their
// preflight requests. It never allows credentials such as cookies: a page must send a token itself.
func (s *Server) allowOrigins(h http.Handler, methods []string) http.Handler {
	origins := s.cfg.CORSOrigins
	if len(origins) == 0 {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header, origin := w.Header(), r.Header.Get("Origin")
		header.Add("Vary", "Origin")
		if origin == "" || !slices.Contains(origins, origin) && !slices.Contains(origins, "*") {
			h.ServeHTTP(w, r)
			return
		}
		header.Set("Access-Control-Allow-Origin", origin)
		if r.Method != http.MethodOptions {
			header.Set("Access-Control-Expose-Headers", httpwire.HeaderBookmark+", Retry-After")
			h.ServeHTTP(w, r)
			return
		}
		header.Set("Access-Control-Allow-Methods", strings.Join(methods, ", "))
		// SQL clients add headers of their own, such as their version, so allow every header that the preflight
		// request lists.
		header.Set("Access-Control-Allow-Headers", strings.Join(r.Header.Values("Access-Control-Request-Headers"), ", "))
		header.Set("Access-Control-Max-Age", "600")
		w.WriteHeader(http.StatusNoContent)
	})
}
