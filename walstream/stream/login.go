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
)

// Login is what a NATS server of somebody else wants to see of this node, or this node
// of it, beside its URL. The files are read again for each connection, so that they can
// be replaced while a node runs. The zero value asks for nothing.
type Login struct {
	Credentials string // file with a user's JWT and the seed of its nkey, as nsc writes them; default none
	Nkey        string // file with the seed of a user's nkey; default none
	CA          string // file with the authorities of the server's certificate, PEM; default the system's
}

// Check tells whether the files can be used as they are now.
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

// fileError says which file of a Login can't be used, and why.
type fileError struct {
	what, file string
	err        error
}

func (e *fileError) Error() string {
	return fmt.Sprintf("read %s of NATS from %s: %v", e.what, e.file, e.err)
}
func (e *fileError) Unwrap() error { return e.err }

// options returns the client's options for the files.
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
			return nil, &fileError{"seed of the nkey", l.Nkey, err}
		}
		add("nkey", l.Nkey, option)
	}
	if l.CA != "" {
		add("authorities", l.CA, nats.RootCAs(l.CA))
	}
	return all, nil
}

// Dial connects once to a server of somebody else. The connection ends with ctx.
func (l Login) Dial(ctx context.Context, servers string, timeout time.Duration,
	more ...nats.Option) (*nats.Conn, error) {
	options, err := l.options()
	if err != nil {
		return nil, err
	}
	options = append(options, nats.Timeout(timeout), nats.PingInterval(2*time.Second), nats.MaxPingsOutstanding(2),
		nats.SkipHostLookup(), nats.SetCustomDialer(boundDialer{ctx, timeout, new(net.Dialer).DialContext}))
	nc, err := nats.Connect(servers, append(options, more...)...)
	var bad *url.Error
	if errors.As(err, &bad) {
		err = bad.Err // without the URL, which may have a password
	}
	return nc, err
}

// boundDialer makes connections that end with ctx: the client itself waits for a silent server until its
// timeout, whoever wants to end it.
type boundDialer struct {
	ctx     context.Context
	timeout time.Duration
	dial    func(ctx context.Context, network, address string) (net.Conn, error)
}

// Dial implements nats.CustomDialer.
func (d boundDialer) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(d.ctx, d.timeout)
	defer cancel()
	conn, err := d.dial(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &boundConn{Conn: conn, unbind: context.AfterFunc(d.ctx, func() { conn.Close() })}, nil
}

type boundConn struct {
	net.Conn
	unbind func() bool
}

// Close implements net.Conn.
func (c *boundConn) Close() error {
	c.unbind()
	return c.Conn.Close()
}

// PublicURL leaves a name and a password out of what was meant to be a URL, or several.
func PublicURL(text string) string {
	at := strings.LastIndex(text, "@")
	if at < 0 {
		return text
	}
	scheme, _, ok := strings.Cut(text[:at], "://")
	if ok {
		scheme += "://"
	} else {
		scheme = ""
	}
	return scheme + "…" + text[at:]
}
