package httpapi

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
)

// SQLTokens lists the tokens that grant access to the contents of particular databases, either by SQL or as
// a stream of row changes. These tokens grant nothing else. Admin and read tokens, in contrast, never grant
// access to database contents.
type SQLTokens []sqlToken

type sqlToken struct {
	token digest
	rules []sqlRule
}

// sqlRule grants access to the databases whose names match a pattern.
type sqlRule struct {
	pattern string // in path.Match syntax, such as shop--*
	write   bool
	// changes is true if the token may read the stream of changed rows, rather than run SQL. This is a separate
	// permission because the stream reveals deleted rows and earlier values.
	changes bool
}

// ReadSQLTokens reads a file with lines such as
//
//	TOKEN app:write shop--*:read
//	TOKEN app:changes # the search indexer
//
// If the file argument is "", it returns no tokens. A file without tokens is valid, so that an operator can
// revoke the last token.
func ReadSQLTokens(file string) (all SQLTokens, err error) {
	if file == "" {
		return nil, nil
	}
	err = eachToken(file, "--for-sql DATABASE:read", func(line string) error {
		fields := strings.Fields(line)
		one := sqlToken{token: sha256.Sum256([]byte(fields[0]))}
		for i, text := range fields[1:] {
			rule, err := parseSQLRule(text)
			if err != nil {
				// omit the field's text from the error, because it may be a misplaced secret token
				return fmt.Errorf("field %d: %w", i+2, err)
			}
			one.rules = append(one.rules, rule)
		}
		if len(one.rules) == 0 {
			return errors.New("the token grants no access (expected TOKEN DATABASE:read, :write or :changes)")
		}
		all = append(all, one)
		return checkToken(fields[0])
	})
	return all, err
}

func parseSQLRule(text string) (sqlRule, error) {
	pattern, mode, _ := strings.Cut(text, ":")
	_, err := path.Match(pattern, "")
	oneField := pattern != "" && pattern[0] != '#' && !strings.ContainsFunc(pattern, unicode.IsSpace)
	if err != nil || !oneField || mode != "read" && mode != "write" && mode != "changes" {
		return sqlRule{}, errors.New("expected DATABASE:read, DATABASE:write or DATABASE:changes, where * matches any text")
	}
	return sqlRule{pattern: pattern, write: mode == "write", changes: mode == "changes"}, nil
}

// CheckSQLRules returns an error for the first rule that is not a valid DATABASE:read, DATABASE:write or
// DATABASE:changes.
func CheckSQLRules(rules []string) error {
	for _, text := range rules {
		if _, err := parseSQLRule(text); err != nil {
			return fmt.Errorf("%q: %w", text, err)
		}
	}
	return nil
}

// matching returns the rules of a token that apply to a database.
func (t SQLTokens) matching(token digest, database string) (rules []sqlRule) {
	for _, one := range t {
		if !token.in([]digest{one.token}) {
			continue
		}
		for _, rule := range one.rules {
			if fits, _ := path.Match(rule.pattern, database); fits {
				rules = append(rules, rule)
			}
		}
	}
	return rules
}

// permissions reports whether a token may read and write a database by SQL.
func (t SQLTokens) permissions(token digest, database string) (read, write bool) {
	for _, rule := range t.matching(token, database) {
		read, write = read || !rule.changes, write || rule.write
	}
	return read, write
}

// grantsChanges reports whether a token may follow the row changes of a database.
func (t SQLTokens) grantsChanges(token digest, database string) bool {
	return slices.ContainsFunc(t.matching(token, database), func(rule sqlRule) bool { return rule.changes })
}

// routeChanges serves the stream of row changes for requests with ?changes=DATABASE, and passes all other
// requests to next. The stream requires the cluster token or a token with the rule DATABASE:changes, and
// ends if that token is revoked. A rejection does not reveal whether the database exists.
func (s *Server) routeChanges(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		if !query.Has("changes") {
			next.ServeHTTP(w, r)
			return
		}
		sum, given := bearer(r)
		valid := func() bool {
			return s.authorized(needCluster, sum, given) ||
				given && s.cfg.Access.current().sql[sum].grantsChanges(sum, query.Get("changes"))
		}
		if !valid() {
			w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
			writeError(w, http.StatusUnauthorized, r.URL.Path+": row changes require the header Authorization: Bearer TOKEN, "+
				"even on this host, with the cluster's token or one that has DATABASE:changes in --http-sql-token-file")
			return
		}
		ctx, done := s.cfg.Access.whileValid(r.Context(), valid)
		defer done()
		s.changes(w, r.WithContext(ctx))
	})
}

// authorizeSQL checks the request's token and sets q.Database and q.Write. The cluster token has full
// access. If the URL names no database, the token must grant access to exactly one, which is then used. The
// returned function repeats the check against the tokens that are current when it is called.
func (s *Server) authorizeSQL(r *http.Request, q *SQLRequest) (valid func() bool, err error) {
	refuse := func(status int, code, text string) (func() bool, error) {
		return nil, &api.SQLError{Status: status, Code: code, Message: text}
	}
	sum, given := bearer(r)
	rechecks := s.cfg.Access.rechecks.Load()
	isClusterToken := func() bool { return given && sum.in(digests(s.cfg.Tokens())) }
	permissions := func(name string) (read, write bool) {
		if isClusterToken() {
			return true, true
		}
		return s.cfg.Access.current().sql[sum].permissions(sum, name)
	}
	if !given {
		return refuse(http.StatusUnauthorized, "UNAUTHORIZED",
			"SQL requires the header Authorization: Bearer TOKEN, with a token from --http-sql-token-file or the cluster's token")
	}
	if q.Time > 0 && !isClusterToken() {
		return refuse(http.StatusForbidden, "FORBIDDEN",
			httpwire.HeaderTime+": only the cluster's token may keep a transaction open for longer")
	}
	database := r.PathValue("name")
	if database == "" {
		var accessible []string
		for _, db := range s.cfg.Backend.Status(r.Context()).Databases {
			if read, _ := permissions(db.Name); read {
				accessible = append(accessible, db.Name)
			}
		}
		if len(accessible) > 1 {
			return refuse(http.StatusNotFound, "NO_DATABASE",
				"the token grants access to several databases; specify one in the URL, as in /db/"+accessible[0]+"/")
		}
		if len(accessible) == 1 {
			database = accessible[0]
		}
	}
	read, write := permissions(database)
	if !read || database == "" {
		return refuse(http.StatusForbidden, "FORBIDDEN",
			"the token grants SQL access to no such database on this node; see --http-sql-token-file")
	}
	q.Database, q.Write = database, write && r.Header.Get(httpwire.HeaderReadOnly) == ""
	writes := q.Write
	return func() bool {
		// The request remains authorized if no token has changed since the first check.
		if s.cfg.Access.rechecks.Load() == rechecks {
			return true
		}
		read, write := permissions(database)
		return read && (write || !writes)
	}, nil
}
