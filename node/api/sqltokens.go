package api

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"path"
	"strings"
)

// SQLTokens lists the SQL tokens and the databases that each may access. An SQL token authorizes only SQL.
// Conversely, admin and read tokens do not authorize SQL, because they were not issued for access to data.
type SQLTokens []sqlToken

type sqlToken struct {
	token digest
	rules []sqlRule
}

// sqlRule grants access to the databases whose names match a pattern.
type sqlRule struct {
	pattern string // in path.Match syntax, such as shop--*
	write   bool
}

// ReadSQLTokens reads a file with lines such as
//
//	TOKEN app:write shop--*:read
//
// If file is empty, it returns no tokens.
func ReadSQLTokens(file string) (all SQLTokens, err error) {
	if file == "" {
		return nil, nil
	}
	err = eachToken(file, "--for-sql DATABASE:read", func(line string) error {
		token, rest, _ := strings.Cut(line, " ")
		one := sqlToken{token: sha256.Sum256([]byte(token))}
		for _, text := range strings.Fields(rest) {
			rule, err := parseSQLRule(text)
			if err != nil {
				return err
			}
			one.rules = append(one.rules, rule)
		}
		if len(one.rules) == 0 {
			return errors.New("a token that opens nothing: want TOKEN DATABASE:read or TOKEN DATABASE:write")
		}
		all = append(all, one)
		return checkToken(token)
	})
	return all, err
}

func parseSQLRule(text string) (sqlRule, error) {
	pattern, mode, _ := strings.Cut(text, ":")
	if _, err := path.Match(pattern, ""); err != nil || pattern == "" || mode != "read" && mode != "write" {
		return sqlRule{}, fmt.Errorf("%q: want DATABASE:read or DATABASE:write, where * stands for any text", text)
	}
	return sqlRule{pattern: pattern, write: mode == "write"}, nil
}

// CheckSQLRules returns an error for the first rule that is not a valid DATABASE:read or DATABASE:write.
func CheckSQLRules(rules []string) error {
	for _, text := range rules {
		if _, err := parseSQLRule(text); err != nil {
			return err
		}
	}
	return nil
}

// permissions reports whether a token may read and write a database.
func (t SQLTokens) permissions(token digest, database string) (read, write bool) {
	for _, one := range t {
		if !token.in([]digest{one.token}) {
			continue
		}
		for _, rule := range one.rules {
			if fits, _ := path.Match(rule.pattern, database); fits {
				read, write = true, write || rule.write
			}
		}
	}
	return read, write
}

// authorizeSQL checks the request's token and sets q.Database and q.Write. The cluster token has full
// access. If the URL names no database, the token must grant access to exactly one, which is then used.
// valid repeats the check against the tokens that are current when it is called.
func (s *Server) authorizeSQL(r *http.Request, q *SQLRequest) (valid func() bool, err error) {
	refuse := func(status int, code, text string) (func() bool, error) { return nil, &SQLError{status, code, text} }
	sum, given := bearer(r)
	isClusterToken := func() bool { return given && sum.in(digests(s.cfg.Tokens())) }
	permissions := func(name string) (read, write bool) {
		if isClusterToken() {
			return true, true
		}
		return s.cfg.Access.current().sql.permissions(sum, name)
	}
	if !given {
		return refuse(http.StatusUnauthorized, "UNAUTHORIZED",
			"SQL needs the header Authorization: Bearer TOKEN, with a token of --http-sql-token-file or the cluster's")
	}
	if q.Time > 0 && !isClusterToken() {
		return refuse(http.StatusForbidden, "FORBIDDEN",
			headerTime+": only the cluster's token may keep a transaction open for longer")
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
				"the token opens several databases: name one in the address, as in /db/"+accessible[0])
		}
		if len(accessible) == 1 {
			database = accessible[0]
		}
	}
	read, write := permissions(database)
	if !read || database == "" {
		return refuse(http.StatusForbidden, "FORBIDDEN",
			"the token opens no such database here for SQL: see --http-sql-token-file")
	}
	q.Database, q.Write = database, write && r.Header.Get(headerReadOnly) == ""
	writes := q.Write
	return func() bool {
		read, write := permissions(database)
		return read && (write || !writes)
	}, nil
}
