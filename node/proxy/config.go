package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/listener"
)

// Route is one address to listen on and the application behind it.
type Route struct {
	Listen string // HOST:PORT
	Target string // HOST:PORT of the application on this node
}

// ParseRoute reads "LISTEN=TARGET", each HOST:PORT; the target may be given as
// http://HOST:PORT.
func ParseRoute(s string) (Route, error) {
	listen, target, ok := strings.Cut(s, "=")
	if !ok {
		return Route{}, fmt.Errorf("parse proxy %q: want LISTEN=TARGET, such as :8080=127.0.0.1:3000", s)
	}
	if strings.Contains(target, "://") {
		u, err := url.Parse(target)
		if err != nil || u.Scheme != "http" || (u.Path != "" && u.Path != "/") || u.RawQuery != "" || u.User != nil {
			return Route{}, fmt.Errorf("parse proxy %q: target: want HOST:PORT or http://HOST:PORT", s)
		}
		if target = u.Host; u.Port() == "" {
			target = net.JoinHostPort(u.Hostname(), "80")
		}
	}
	r := Route{Listen: listen, Target: target}
	if err := r.Validate(); err != nil {
		return Route{}, fmt.Errorf("parse proxy %q: %w", s, err)
	}
	return r, nil
}

// Validate says what is wrong with the route.
func (r Route) Validate() error {
	_, port, err := net.SplitHostPort(r.Listen)
	if _, e := net.LookupPort("tcp", port); err != nil || e != nil {
		return errors.New("address to listen on: want HOST:PORT or :PORT")
	}
	host, port, err := net.SplitHostPort(r.Target)
	if n, e := net.LookupPort("tcp", port); err != nil || host == "" || e != nil || n == 0 {
		return errors.New("target: want HOST:PORT of the application")
	}
	return nil
}

// Rules say which requests go where, and how long they may take to get there.
type Rules struct {
	// AlwaysPrimary are patterns of paths whose requests go to the primary whatever
	// their method; "*" in a pattern stands for any text. Default none.
	AlwaysPrimary []string
	// Passthrough are patterns of paths that have nothing to do with a database: they
	// are answered here at once, whatever the method, without a bookmark. Default none.
	Passthrough []string
	// Wait bounds how long a read waits until the copy here has what its client has
	// seen, before it goes to the primary. Default 250ms; negative: not at all.
	Wait time.Duration
	// Hold bounds how long a request is held that nobody can answer yet. Default 10s;
	// negative: not at all.
	Hold time.Duration
	// Sync lets the answer of a write wait until a majority has its commits on disk.
	// Default false.
	Sync bool
}

func (r Rules) withDefaults() Rules {
	r.Wait = cmp.Or(r.Wait, 250*time.Millisecond)
	r.Hold = cmp.Or(r.Hold, 10*time.Second)
	return r
}

// Validate says what is wrong with the rules.
func (r Rules) Validate() error {
	for _, pattern := range slices.Concat(r.AlwaysPrimary, r.Passthrough) {
		if !strings.HasPrefix(pattern, "/") && !strings.HasPrefix(pattern, "*") {
			return fmt.Errorf("path pattern %q: want it to begin with / or *", pattern)
		}
	}
	return nil
}

// matches tells whether a pattern describes the whole of a path. "*" stands for
// any text, slashes included.
func matches(pattern, path string) bool {
	parts := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(path, parts[0])
	if !ok || len(parts) == 1 {
		return ok && rest == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		i := strings.Index(rest, part)
		if i < 0 {
			return false
		}
		rest = rest[i+len(part):]
	}
	return strings.HasSuffix(rest, parts[len(parts)-1])
}

// Config is what a [Proxy] is made of.
type Config struct {
	Cluster Cluster // required
	Route   Route   // required
	// Number tells this proxy from others of the same node; it is the same on every
	// node for the same application.
	Number  int
	Rules   Rules // default each field's
	MaxHeld int   // requests that may be held at once; default 1024
	// MaxConns bounds the connections of clients. Each may take another one to the
	// application. Default a quarter of the files that the process may have open.
	MaxConns int
	Count    func(result Outcome) // is told how each request ended; default none
	Logger   *slog.Logger         // default slog.Default()
}

func (c Config) withDefaults() Config {
	c.Rules = c.Rules.withDefaults()
	c.MaxHeld = cmp.Or(c.MaxHeld, 1024)
	c.MaxConns = cmp.Or(c.MaxConns, listener.FileLimitShare(4))
	if c.Count == nil {
		c.Count = func(Outcome) {}
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

// Outcome says how a request ended.
type Outcome string

// The outcomes.
const (
	Local     Outcome = "local"     // answered by the application here
	Forwarded Outcome = "forwarded" // answered by the primary's
	Failed    Outcome = "failed"    // answered by the proxy, with an error
)

// Outcomes are all of them.
func Outcomes() []Outcome { return []Outcome{Local, Forwarded, Failed} }
