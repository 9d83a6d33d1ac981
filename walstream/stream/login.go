package stream

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// Login names the files used for authentication between this node and an external NATS server. They are
// reread for each connection, so they can be replaced while the node runs. The zero value uses no files.
type Login struct {
	Credentials string // optional NATS .creds file with a user's JWT and private key
	Nkey        string // optional file with a NATS user's private key (nkey seed)
	CA          string // optional PEM file of CAs that verify the server; default: the system's CAs
}

// Check returns an error if any of the files is currently unreadable or invalid.
func (l Login) Check() error {
	given, err := l.options()
	if err != nil {
		return err
	}
	o := nats.GetDefaultOptions()
	for _, option := range given {
		if err := option(&o); err != nil {
			return err
		}
	}
	if o.SignatureCB != nil {
		if _, err := o.SignatureCB([]byte("any")); err != nil {
			return &fileError{"seed", l.Credentials + l.Nkey, err}
		}
	}
	return nil
}

// fileError reports that one of a Login's files is unusable.
type fileError struct {
	what, file string
	err        error
}

func (e *fileError) Error() string {
	return fmt.Sprintf("read NATS %s from %s: %v", e.what, e.file, e.err)
}
func (e *fileError) Unwrap() error { return e.err }

// options returns the NATS client options for the configured files.
func (l Login) options() (all []nats.Option, err error) {
	add := func(what, file string, option nats.Option) {
		all = append(all, func(o *nats.Options) error {
			if err := option(o); err != nil {
				return &fileError{what, file, err}
			}
			return nil
		})
	}
	if l.Credentials != "" {
		add("credentials", l.Credentials, nats.UserCredentials(l.Credentials))
	}
	if l.Nkey != "" {
		option, err := nats.NkeyOptionFromSeed(l.Nkey)
		if err != nil {
			return nil, &fileError{"nkey seed", l.Nkey, err}
		}
		add("nkey", l.Nkey, option)
	}
	if l.CA != "" {
		add("CA certificates", l.CA, nats.RootCAs(l.CA))
	}
	return all, nil
}

// Dial makes one attempt to connect to an external NATS server. The connection is closed when ctx is done.
func (l Login) Dial(ctx context.Context, servers string, timeout time.Duration,
	more ...nats.Option) (*nats.Conn, error) {
	options, err := l.options()
	if err != nil {
		return nil, err
	}
	options = append(options, nats.Timeout(timeout), nats.PingInterval(2*time.Second), nats.MaxPingsOutstanding(2),
		nats.SkipHostLookup(), nats.SetCustomDialer(ctxDialer{ctx, timeout, new(net.Dialer).DialContext}))
	nc, err := nats.Connect(escapeCommas(servers), append(options, more...)...)
	var bad *url.Error
	if errors.As(err, &bad) {
		// The parser's error quotes parts of the URL, which may belong to a password.
		err = errors.New("invalid URL; percent-encode special characters in the user name and password")
	}
	return nc, err
}

var (
	// userInfo matches the credentials of a URL in a list. A password may contain "@", unless a colon follows it:
	// that text cannot be told from a list of servers.
	userInfo = lazyregexp.New(`://([^/@,]*:[^/@]*@[^/:]*|[^/@]*)@`)
	// serversBeforeUser matches text that only resembles credentials: servers, and then a URL without a scheme.
	serversBeforeUser = lazyregexp.New(`^://([^:,]+:\d+,)+[^:,]+:[^,]*@$`)
)

// escapeCommas percent-encodes the commas in the credentials of a list of URLs. The NATS client splits the list at
// every comma, and would report the first part of a password as an invalid address.
func escapeCommas(servers string) string {
	return userInfo.ReplaceAllStringFunc(servers, func(s string) string {
		if serversBeforeUser.MatchString(s) {
			return s
		}
		return strings.ReplaceAll(s, ",", "%2C")
	})
}

// ctxDialer creates connections that are closed when ctx is done. Without it, the NATS client's wait for an
// unresponsive server could not be canceled before its timeout.
type ctxDialer struct {
	ctx     context.Context
	timeout time.Duration
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
}

// Dial connects to address within d.timeout. The connection is closed when d.ctx is done.
func (d ctxDialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.ctx, d.timeout)
	defer cancel()
	conn, err := d.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &ctxConn{Conn: conn, stopAfterFunc: context.AfterFunc(d.ctx, func() { conn.Close() })}, nil
}

type ctxConn struct {
	net.Conn
	stopAfterFunc func() bool
}

// Close closes the connection and stops watching the dialer's context.
func (c *ctxConn) Close() error {
	c.stopAfterFunc()
	return c.Conn.Close()
}

// PublicURL hides the credentials in a URL or list of URLs, which may be malformed, so that it can be logged.
// It replaces everything between the first "://" and the last "@" with an ellipsis. If the text does not start
// with a scheme, it replaces everything before that "@".
func PublicURL(text string) string {
	login, address, found := strings.CutLast(text, "@")
	if !found {
		return text
	}
	scheme, _, ok := strings.Cut(login, "://")
	if ok && !strings.ContainsAny(scheme, ":@,") {
		scheme += "://"
	} else {
		scheme = ""
	}
	return scheme + "…@" + address
}
