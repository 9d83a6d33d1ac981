package httpapi

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// authLevel is the kind of token that an endpoint requires. The zero value is the strictest, so an endpoint
// is public only if its route says so.
type authLevel int

const (
	// needCluster is the level for access to database contents, and requires the cluster token. Admin and read
	// tokens are not enough: they allow managing the node or reading its status, but not reading the data.
	needCluster authLevel = iota
	needAdmin             // requires the cluster token or an admin token
	// needRead is the level for read access, which is open to everyone unless the node has read tokens
	// configured. In that case it requires a read, admin or cluster token.
	needRead
	needNothing // requires no token, as for load balancer probes
)

// Tokens are the tokens that a node accepts in addition to the cluster token. Several of each kind can be
// valid at the same time, so that they can be replaced gradually.
type Tokens struct {
	Admin []string // tokens that may read status and change the cluster
	// Read lists the tokens for the read-only endpoints, such as status and events. If it is empty, those
	// endpoints need no token.
	Read []string
	SQL  SQLTokens
}

// Access holds the admin, read and SQL tokens that a node currently accepts. The zero value holds none. It is
// safe for concurrent use.
type Access struct {
	grants   atomic.Pointer[grants]
	rechecks atomic.Uint64 // number of calls to Recheck
	active   sync.Map      // requests and SQL transactions to recheck when tokens change; keys are *authorization
}

type digest [sha256.Size]byte

// grants is an immutable set of tokens. It stores digests, so that comparison time reveals neither the
// content nor the length of a token.
type grants struct {
	admin, read []digest
	sql         map[digest]SQLTokens // each tenant may have its own tokens
}

// Set replaces the admin, read and SQL tokens. It then calls [Access.Recheck] to cancel requests whose
// token is no longer valid.
func (a *Access) Set(t Tokens) {
	sql := map[digest]SQLTokens{}
	for _, one := range t.SQL {
		sql[one.token] = append(sql[one.token], one)
	}
	a.grants.Store(&grants{admin: digests(t.Admin), read: digests(t.Read), sql: sql})
	a.Recheck()
}

// current returns the admin, read and SQL tokens that are valid now. If a is nil, it returns none.
func (a *Access) current() grants {
	if a == nil {
		return grants{}
	}
	if g := a.grants.Load(); g != nil {
		return *g
	}
	return grants{}
}

func digests(tokens []string) (all []digest) {
	for _, t := range tokens {
		all = append(all, sha256.Sum256([]byte(t)))
	}
	return all
}

// in reports whether d is one of the given digests. It always compares every element, so that its running time
// does not reveal a match.
func (d digest) in(all []digest) bool {
	same := 0
	for _, other := range all {
		same |= subtle.ConstantTimeCompare(d[:], other[:])
	}
	return same == 1
}

// authorized reports whether a request's token is currently sufficient for the needed level. sum is the
// token's SHA-256 digest. If the request has no token, given is false.
func (s *Server) authorized(needed authLevel, sum digest, given bool) bool {
	g := s.cfg.Access.current()
	cluster := sum.in(digests(s.cfg.Tokens())) && given
	admin := sum.in(g.admin) && given
	read := sum.in(g.read) && given
	return cluster || needed != needCluster && admin || needed == needRead && (read || len(g.read) == 0)
}

// requireAuth returns a handler that calls h only if the request's token is sufficient for the needed level. If
// the token is revoked later, the request's context is canceled. A rejected request gets status 401, or 403 if
// it sent a read token to an admin endpoint.
func (s *Server) requireAuth(needed authLevel, h http.Handler) http.Handler {
	if needed == needNothing {
		return h
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sum, given := bearer(r)
		valid := func() bool { return s.authorized(needed, sum, given) }
		switch {
		case valid():
			ctx, done := s.cfg.Access.whileValid(r.Context(), valid)
			defer done()
			h.ServeHTTP(w, r.WithContext(ctx))
		case needed == needCluster:
			w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
			writeError(w, http.StatusUnauthorized,
				fmt.Sprintf("%s: database contents require the header Authorization: Bearer TOKEN with the cluster's token, "+
					"even on this host",
					r.URL.Path))
		case given && sum.in(s.cfg.Access.current().read):
			w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode", error="insufficient_scope"`)
			writeError(w, http.StatusForbidden,
				fmt.Sprintf("%s: this request changes the cluster, but the token is read-only; "+
					"use the cluster's token or an admin token",
					r.URL.Path))
		default:
			w.Header().Set("WWW-Authenticate", `Bearer realm="lsnode"`)
			which := "the cluster's token or an admin token of this node"
			if needed == needRead {
				which = "a read token of this node, an admin token, or the cluster's token"
			}
			writeError(w, http.StatusUnauthorized, fmt.Sprintf("%s: this request requires the header Authorization: "+
				"Bearer TOKEN with %s",
				r.URL.Path, which))
		}
	})
}

// bearer returns the digest of the request's bearer token, and whether the request has one.
func bearer(r *http.Request) (sum digest, given bool) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token = strings.TrimSpace(token)
	return sha256.Sum256([]byte(token)), token != "" && strings.EqualFold(scheme, "Bearer")
}

// Limits on tokens and token files, in bytes. A token shorter than minToken could be guessed.
const (
	minToken     = 16
	maxToken     = 512
	maxTokenFile = 16 << 20
)

// ReadTokens reads a file with one token per line. It skips empty lines and comments. A file without any token
// is an error.
func ReadTokens(path string) (tokens []string, err error) {
	err = eachToken(path, "--for-http", func(line string) error {
		tokens = append(tokens, line)
		return checkToken(line)
	})
	if err != nil {
		return nil, err
	}
	if len(tokens) == 0 {
		return nil, fmt.Errorf("read tokens: %s has no token; create one with lsnode token new --for-http", path)
	}
	return tokens, nil
}

// eachToken calls the add callback for each line of a token file that is neither empty nor a comment. The
// createFlag argument is the flag of "lsnode token new" that creates such a token; error messages mention it.
func eachToken(path, createFlag string, add func(line string) error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("read tokens: %w", err)
		}
	}()
	body, err := textfile.Read(path, maxTokenFile)
	if err != nil {
		return httpwire.HideTokenInPath(path, err)
	}
	for number, line := range httpwire.TokenLines(body) {
		if err := add(line); err != nil { // report the line number, never the line, which holds a secret
			return fmt.Errorf("%s:%d: %w; create a token with lsnode token new %s", path, number, err, createFlag)
		}
	}
	return nil
}

// checkToken rejects a token that is short enough to guess or unsuitable for an HTTP header.
func checkToken(token string) error {
	if len(token) < minToken || len(token) > maxToken {
		return fmt.Errorf("the token has %d characters, but must have %d to %d", len(token), minToken, maxToken)
	}
	for i := range len(token) {
		if token[i] <= ' ' || token[i] > '~' {
			return errors.New("the token contains white space or a non-ASCII character (expected one token per line)")
		}
	}
	return nil
}

// LoadTokens reads the admin and read token files. An empty path means no tokens of that kind. It is an
// error if a token appears in both files.
func LoadTokens(adminFile, readFile string) (t Tokens, err error) {
	if adminFile != "" {
		if t.Admin, err = ReadTokens(adminFile); err != nil {
			return Tokens{}, err
		}
	}
	if readFile != "" {
		if t.Read, err = ReadTokens(readFile); err != nil {
			return Tokens{}, err
		}
	}
	admin := digests(t.Admin)
	for _, d := range digests(t.Read) {
		if d.in(admin) {
			return Tokens{}, fmt.Errorf("read tokens: %s and %s share a token, "+
				"which would give read-only clients admin access; use different tokens",
				adminFile, readFile)
		}
	}
	return t, nil
}
