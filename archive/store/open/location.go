package open

import (
	"context"
	"fmt"
	"log/slog"
	"path"
	"strings"

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/azure"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/archive/store/s3"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/archive/store/sftp"
	"github.com/lsnode/lsnode/archive/store/storeurl"
)

// ErrURL means that a URL is not a valid store URL.
var ErrURL = storeurl.ErrURL

// Location is a parsed store URL. It is comparable, and the zero value means no location.
type Location struct {
	Scheme string // "s3", "az", "sftp" or "file"
	Path   string // directory; for "s3" and "az", the key prefix without leading or trailing "/"

	// For "s3" and "az" only.
	Bucket   string // Name of the S3 bucket or Azure container.
	Endpoint string // Server URL; empty means the endpoint in the environment, or else the provider's default.

	// For "s3" only.
	Region string // empty means the region in the environment
	// PathStyle puts the bucket in the URL path instead of the host name. Parse defaults it to true if the URL
	// names an endpoint.
	PathStyle bool
	// Unconditional means that the store has no conditional writes, as conditional-writes=false declares. Open then
	// emulates them, which is not safe against concurrent writers.
	Unconditional bool

	// For "az" only.
	Account string // empty means the account in the environment

	// For "sftp" only.
	User       string // empty means the user running this process
	Host       string // includes :PORT unless the port is 22
	Key        string // private key file; empty means the SSH agent and the default keys in ~/.ssh
	KnownHosts string // known_hosts file; empty means ssh's defaults
}

// Parse parses an archive URL. Its errors wrap [ErrURL] and say what is wrong. They omit the URL's password and
// the values of credential parameters.
func Parse(raw string) (Location, error) {
	l, err := storeurl.Parse(raw)
	return Location(l), err
}

// String returns the location as a URL that [Parse] accepts, or "" for the zero Location.
func (l Location) String() string { return storeurl.Location(l).String() }

// Split returns the parent location of l and the last element of its path. It returns l and an empty name
// if the path is empty or is a top-level directory such as /srv.
func (l Location) Split() (above Location, name string) {
	dir, name := path.Split(l.Path)
	if l.Bucket == "" && dir == "/" || name == "" {
		return l, ""
	}
	l.Path = strings.TrimSuffix(dir, "/")
	return l, name
}

// Options holds the settings that are not part of the URL.
type Options struct {
	Observer store.Observer // may be nil
	// Attempts is the maximum number of attempts per S3, Azure or SFTP request. For the defaults, see
	// [s3.Options], [azure.Options] and [sftp.Options].
	Attempts int
	Keys     *sealed.Keys // encryption keys; nil means no encryption
	// Anchor lets file:// and sftp:// stores detect an unmounted disk. It is the key of an object that always
	// exists on that disk. While that object is missing, the store returns [store.ErrNotMounted] instead of
	// reporting other objects as missing or creating its directory. An empty Anchor disables the check.
	Anchor string
	Logger *slog.Logger // reports failed renewals of S3 credentials; may be nil
}

// Open returns the store at l without contacting it.
func (l Location) Open(ctx context.Context, o Options) (store.Store, error) {
	st, err := l.openRaw(ctx, o)
	if err != nil {
		return nil, err
	}
	if o.Keys == nil {
		return sealed.Guard(st), nil
	}
	return sealed.New(st, o.Keys), nil
}

// openRaw returns the store at l without the encryption layer.
func (l Location) openRaw(ctx context.Context, o Options) (store.Store, error) {
	switch l.Scheme {
	case "file":
		d, err := dir.New(l.Path, o.Observer)
		if err != nil {
			return nil, err
		}
		return d.Anchored(o.Anchor), nil
	case "s3":
		st, err := s3.New(ctx, s3.Options{
			Bucket: l.Bucket, Prefix: l.Path, Endpoint: l.Endpoint, Region: l.Region, PathStyle: l.PathStyle,
			Attempts: o.Attempts, Own: layout.IsSegment, Observer: o.Observer, Logger: o.Logger, Unconditional: l.Unconditional,
		})
		if err != nil || !l.Unconditional {
			return st, err
		}
		return unconditional.Emulate(st), nil
	case "az":
		return azure.New(azure.Options{
			Container: l.Bucket, Prefix: l.Path, Account: l.Account, Endpoint: l.Endpoint, Attempts: o.Attempts,
			Observer: o.Observer,
		})
	case "sftp":
		return sftp.New(sftp.Options{
			User: l.User, Host: l.Host, Path: l.Path, Key: l.Key, KnownHosts: l.KnownHosts, Attempts: o.Attempts,
			Anchor: o.Anchor, Observer: o.Observer,
		})
	}
	return nil, fmt.Errorf("%w: it is empty", ErrURL)
}

// Open parses a URL and opens the store there.
func Open(ctx context.Context, raw string, o Options) (store.Store, error) {
	l, err := Parse(raw)
	if err != nil {
		return nil, err
	}
	return l.Open(ctx, o)
}
