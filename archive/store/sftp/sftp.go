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

// Options are where the files are, and how the server is spoken to. Host and Path are
// needed.
type Options struct {
	User string // default: the user that runs this program
	Host string // name or address, with :PORT if that is not 22
	Path string // of the directory; "/~/" at its beginning is the user's home on the server

	// Key is the file with the private key. Default: the keys of the SSH agent, and
	// id_ed25519, id_ecdsa and id_rsa in ~/.ssh.
	Key string
	// KnownHosts is the file with the keys of servers. Default: ~/.ssh/known_hosts
	// and /etc/ssh/ssh_known_hosts.
	KnownHosts string

	// Attempts is how often something is tried while the connection fails. Default 6,
	// which takes about 10 s with the waits between.
	Attempts int
	// MaxBackoff bounds the wait before something is tried again. Default 5 s.
	MaxBackoff time.Duration
	// Timeout is how long a server may be silent. A connection that nobody uses is
	// closed after it too. Default 60 s.
	Timeout time.Duration
	// Patience is for how long another writer may have an object for itself before it
	// counts as dead. Default 10 s.
	Patience time.Duration

	// Anchor is the key of an object without which it is not the directory that is meant: nothing but
	// that one is written there, and what is not found is [store.ErrAway]. Default: any directory is.
	Anchor string

	Observer store.Observer // may be nil
}

func (o Options) withDefaults() (Options, error) {
	if o.User == "" {
		u, err := user.Current()
		if err != nil {
			return o, fmt.Errorf("find the user's name, which the URL does not have: %w", err)
		}
		o.User = u.Username
	}
	o.Attempts = cmp.Or(o.Attempts, 6)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, 5*time.Second)
	o.Timeout = cmp.Or(o.Timeout, time.Minute)
	o.Patience = cmp.Or(o.Patience, 10*time.Second)
	return o, nil
}

// Validate returns what is wrong with the options, if anything is.
func (o Options) Validate() error {
	switch {
	case o.Host == "":
		return errors.New("the host is missing")
	case !path.IsAbs(o.Path) || path.Clean(o.Path) == "/":
		return fmt.Errorf("directory %q: it has to be below /", o.Path)
	case o.Attempts < 0 || o.Timeout < 0 || o.MaxBackoff < 0 || o.Patience < 0:
		return errors.New("attempts and times cannot be negative")
	}
	return nil
}

// Store keeps objects as files below a directory of one server.
type Store struct {
	options Options
	address string // host:port
	root    string // of the directory, as the server is told

	connecting chan struct{} // holds one value while somebody looks at session
	session    *session      // the last one; guarded by connecting
	sweep      sync.Once     // of what crashed writers left behind
}

// New returns a store. It reads no file and asks nothing of the server yet.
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
	// A path that does not begin with "/" begins at the user's home.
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

// path returns where something below the directory is, as the server is told.
func (s *Store) path(name string) string { return path.Join(s.root, name) }
