package httpapi

import (
	"io"
	"net/http"
	"strings"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// sqlRoutes returns the routes of libSQL's HTTP protocols, or none if Config.SQL is nil. Clients normally
// select a database with the path prefix /db/NAME/. Without that prefix, the client's token must identify a
// single database.
//
// The handlers that access a database check the token themselves, because a token may be limited to some
// databases.
func (s *Server) sqlRoutes() (all []route) {
	if s.cfg.SQL == nil {
		return nil
	}
	add := func(method, path string, h http.HandlerFunc) {
		all = append(all, route{path: path, methods: []string{method}, auth: needNothing, handler: h,
			bodyLimit: maxSQLBody, crossOrigin: true})
	}
	empty := func(http.ResponseWriter, *http.Request) {} // clients only check for status 200
	for path, h := range map[string]http.HandlerFunc{
		"/v1": empty, "/v2": empty, "/v3": empty, "/health": empty, "/version": serveSQLVersion, "/dump": s.serveDump,
	} {
		add(http.MethodGet, path, h)
		add(http.MethodGet, "/db/{name}"+path, h)
	}
	serve := func(form hrana.Form) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) { s.serveSQL(w, r, form) }
	}
	for path, h := range map[string]http.HandlerFunc{
		"/v1/execute":  s.serveConverted(convertExecute),
		"/v1/batch":    s.serveConverted(convertBatch),
		"/v2/pipeline": serve(hrana.FormPipeline),
		"/v3/pipeline": serve(hrana.FormPipeline),
		"/v3/cursor":   serve(hrana.FormCursor),
	} {
		add(http.MethodPost, path, h)
		add(http.MethodPost, "/db/{name}"+path, h)
		add(http.MethodPost, "/db"+path, serveMissingSlash)
	}
	add(http.MethodPost, "/db/{name}", s.serveConverted(convertStatements))
	add(http.MethodPost, "/db/{name}/{$}", s.serveConverted(convertStatements))
	return all
}

// serveSQLVersion responds with "SQLite". The database tool DBeaver requests this endpoint, without a
// token, to learn the SQL dialect.
func serveSQLVersion(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "SQLite\n") }

// serveMissingSlash responds with an error to paths such as /db/v2/pipeline, which lack the database name.
// The JavaScript and Python clients send them if the base URL ends in /db/NAME without a slash: they resolve
// v2/pipeline as a relative link, which drops NAME.
//
// The handler does not guess the database from the token, because that might not be the one in the client's
// URL.
func serveMissingSlash(w http.ResponseWriter, r *http.Request) {
	writeSQLError(w, &api.SQLError{Status: http.StatusNotFound, Code: "NO_DATABASE",
		Message: r.URL.Path + ": the client has dropped the " +
			"database name from the URL; end the URL with a slash, as in https://HOST:7480/db/app/"})
}

// mergeSlashes replaces the first double slash in a path below /db/ with a single one. The Rust client
// appends /v3/pipeline to its base URL even if that URL ends with a slash. [http.ServeMux] would respond with
// a redirect, which that client does not follow.
func mergeSlashes(r *http.Request) *http.Request {
	if !strings.HasPrefix(r.URL.Path, "/db/") || !strings.Contains(r.URL.EscapedPath(), "//") {
		return r
	}
	r = r.Clone(r.Context())
	r.URL.Path = strings.Replace(r.URL.Path, "//", "/", 1)
	r.URL.RawPath = strings.Replace(r.URL.RawPath, "//", "/", 1)
	return r
}
