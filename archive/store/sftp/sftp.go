package sftp

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os/user"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

var _ store.Store = (*Store)(nil)

// Options configures the location of a Store and its connection. Host and Path are required.
type Options struct {
	User string // defaults to the user running this process
	Host string // name or address, with :PORT unless the port is 22
	Path string // directory; a leading "/~/" means the user's home on the server

	// Key is the path of the private key. By default, the SSH agent's keys are used, followed by id_ed25519,
	// id_ecdsa and id_rsa in ~/.ssh.
	Key string
	// KnownHosts is the path of the known_hosts file. By default, ~/.ssh/known_hosts and
	// /etc/ssh/ssh_known_hosts are used.
	KnownHosts string

	// Attempts is the maximum number of attempts per operation. The default is 6. An operation is retried if
	// the connection fails. A write is also retried if it loses its lock on the object to another writer; see
	// Patience.
	Attempts int
	// MaxBackoff is the maximum delay before a retry. The default is 5 s. Regardless of Attempts, an upload that can
	// resume waits 60 times as long for an outage to end.
	MaxBackoff time.Duration
	// Timeout is how long to wait for data from the server. Idle connections are also closed after this time.
	// The default is 60 s.
	Timeout time.Duration
	// Patience is how long another writer may hold the lock on an object before it is presumed dead and its
	// lock is removed. The default is 10 s.
	Patience time.Duration

	// Anchor guards against mistaking an unmounted disk for an empty store. It is the key of an object that
	// exists whenever the server's disk is mounted, or "" to disable the check.
	//
	// Operations on other keys look for this object before they report a missing file or create the store's
	// directory. If the object is absent, they return [store.ErrNotMounted].
	Anchor string

	Observer store.Observer // may be nil
}

func (o Options) withDefaults() (Options, error) {
	if o.User == "" {
		u, err := user.Current()
		if err != nil {
			return o, fmt.Errorf("the URL has no user name, and the current user is unknown: %w", err)
		}
		o.User = u.Username
	}
	o.Attempts = cmp.Or(o.Attempts, 6)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, 5*time.Second)
	o.Timeout = cmp.Or(o.Timeout, time.Minute)
	o.Patience = cmp.Or(o.Patience, 10*time.Second)
	return o, nil
}

// Validate returns an error if the options are invalid.
func (o Options) Validate() error {
	switch {
	case o.Host == "":
		return errors.New("the host is missing")
	case !path.IsAbs(o.Path) || path.Clean(o.Path) == "/":
		return fmt.Errorf("directory %q must be below /", o.Path)
	case o.Attempts < 0 || o.Timeout < 0 || o.MaxBackoff < 0 || o.Patience < 0:
		return errors.New("attempts and durations cannot be negative")
	}
	return nil
}

// Store is a [store.Store] that holds objects as files under a directory on one server.
type Store struct {
	options Options
	address string // host:port
	root    string // directory path as sent to the server

	// Semaphore that guards the session field. It is a channel so that waiting for it can be canceled.
	connecting chan struct{}
	// session is the most recent SFTP session. Access it only while holding the semaphore in the "connecting"
	// field.
	session *session
	sweep   sync.Once // Ensures that only the first write removes the leftovers of crashed writers.

	tails tails
}

// New returns a Store. It does not read key files or contact the server.
func New(o Options) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("open SFTP: %w", err)
	}
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open SFTP: %w", err)
	}
	s := &Store{options: o, address: o.Host, root: path.Clean(o.Path), connecting: make(chan struct{}, 1)}
	if _, _, err := net.SplitHostPort(o.Host); err != nil {
		s.address = net.JoinHostPort(strings.Trim(o.Host, "[]"), "22")
	}
	// Turn a path under "/~" into a relative path, which the server resolves against the user's home directory.
	if s.root == "/~" {
		s.root = "."
	}
	s.root = strings.TrimPrefix(s.root, "/~/")
	return s, nil
}

// URL implements [store.Store].
func (s *Store) URL() string {
	return (&url.URL{Scheme: "sftp", User: url.User(s.options.User), Host: s.options.Host,
		Path: path.Clean(s.options.Path)}).String()
}

// Directory implements [store.Store].
func (s *Store) Directory() bool { return true }

// path returns the server path of a name relative to the store's directory.
func (s *Store) path(name string) string { return path.Join(s.root, name) }
