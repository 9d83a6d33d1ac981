package open

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/azure"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/archive/store/s3"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/archive/store/sftp"
)

// ErrURL: the URL names no store.
var ErrURL = errors.New("not the URL of an archive")

// Location is a place in a store, as a URL names it. It is comparable; the zero
// value is none.
type Location struct {
	Scheme string // "s3", "az", "sftp" or "file"
	Path   string // of the directory; "s3" and "az": prefix of the keys, without "/" at its ends

	// Of "s3" and "az" only.
	Bucket   string // "az": the container
	Endpoint string // URL; empty means Amazon's, or the account's own of Azure

	// Of "s3" only.
	Region    string // empty means that of the environment
	PathStyle bool   // default true with an endpoint, else false

	// Of "az" only.
	Account string // empty means that of the environment

	// Of "sftp" only.
	User       string // empty means that of this program
	Host       string // with :PORT if that is not 22
	Key        string // file with the private key; empty means those that ssh takes
	KnownHosts string // file with the keys of servers; empty means those that ssh takes
}

// Parse reads the URL of an archive. Errors wrap [ErrURL], say what is possible,
// and never hold a part of the URL that may be a secret.
func Parse(raw string) (Location, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return Location{}, wrong("it cannot be parsed; special characters have to be written as %%XX")
	}
	if u.User != nil && u.Scheme != "sftp" {
		instead := insteadOfKeys
		if u.Scheme == "az" {
			instead = insteadOnAzure
		}
		return Location{}, wrong("credentials do not belong in it, where everybody sees them: %s", instead)
	}
	if u.Fragment != "" {
		return Location{}, wrong("a # has to be written as %%23")
	}
	switch u.Scheme {
	case "s3":
		return parseS3(u)
	case "az":
		return parseAzure(u)
	case "sftp":
		return parseSFTP(u)
	case "file":
		return parseFile(u)
	case "":
		return Location{}, wrong("it has to begin with az://, sftp://, s3:// or file:///")
	}
	return Location{}, wrong("%s:// is not known, only az://, sftp://, s3:// and file:///", u.Scheme)
}

const insteadOfKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a shared credentials file or a role"

func wrong(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrURL}, args...)...)
}

func parseFile(u *url.URL) (Location, error) {
	switch {
	case u.Host != "" && u.Host != "localhost" || u.Opaque != "":
		return Location{}, wrong("a directory is written with three slashes and from the root on: file:///srv/archive")
	case u.RawQuery != "":
		return Location{}, wrong("a directory has no parameters after a ?")
	case path.Clean("/"+u.Path) == "/":
		return Location{}, wrong("the directory is missing: file:///srv/archive")
	}
	return Location{Scheme: u.Scheme, Path: path.Clean(u.Path)}, nil
}

func parseS3(u *url.URL) (Location, error) {
	l, err := parseBucket(u, "bucket")
	if err != nil {
		return Location{}, err
	}
	style := ""
	err = parameters(u, insteadOfKeys, parameter{"endpoint", &l.Endpoint}, parameter{"region", &l.Region},
		parameter{"path-style", &style})
	if err != nil {
		return Location{}, err
	}
	if err := checkEndpoint(l.Endpoint, u.Scheme, insteadOfKeys); err != nil {
		return Location{}, err
	}
	l.PathStyle = l.Endpoint != ""
	if style != "" {
		if l.PathStyle, err = strconv.ParseBool(style); err != nil {
			return Location{}, wrong("path-style=%s: true or false are possible", style)
		}
	}
	return l, nil
}

// parseBucket reads what is before the "?".
func parseBucket(u *url.URL, called string) (Location, error) {
	l := Location{Scheme: u.Scheme, Bucket: u.Host, Path: strings.Trim(u.Path, "/")}
	if l.Bucket == "" || u.Opaque != "" {
		return Location{}, wrong("the %s is missing: %s://%s/prefix", called, u.Scheme, called)
	}
	if l.Path != "" && store.CheckKey(l.Path) != nil {
		return Location{}, wrong("prefix %q: letters, digits and . _ - in parts separated by single slashes are possible",
			l.Path)
	}
	return l, nil
}

func checkEndpoint(endpoint, scheme, instead string) error {
	if endpoint == "" {
		return nil
	}
	u, err := url.Parse(endpoint)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return wrong("endpoint has to be a URL as http://HOST:PORT or https://HOST")
	case u.User != nil:
		return wrong("endpoint: credentials do not belong in it, where everybody sees them: %s", instead)
	case u.RawQuery != "" || u.Fragment != "":
		return wrong("endpoint: parameters after its ? belong to %s://, joined by an &", scheme)
	}
	return nil
}

// String returns the URL, which [Parse] takes.
func (l Location) String() string {
	switch l.Scheme {
	case "file":
		return (&url.URL{Scheme: l.Scheme, Path: l.Path}).String()
	case "sftp":
		return l.sftp()
	}
	q := map[string]string{"endpoint": l.Endpoint, "region": l.Region, "account": l.Account}
	if l.Scheme == "s3" && l.PathStyle != (l.Endpoint != "") {
		q["path-style"] = strconv.FormatBool(l.PathStyle)
	}
	u := url.URL{Scheme: l.Scheme, Host: l.Bucket, RawQuery: store.Query(q)}
	if l.Path != "" {
		u.Path = "/" + l.Path
	}
	return u.String()
}

// Split returns the place above l and the last part of its path. The name is empty if l
// is as high as it gets.
func (l Location) Split() (above Location, name string) {
	above = l
	switch dir, last := path.Split(l.Path); {
	case l.Bucket == "" && dir == "/" || last == "":
		return l, ""
	default:
		above.Path, name = strings.TrimSuffix(dir, "/"), last
	}
	return above, name
}

// Options are what a URL does not say.
type Options struct {
	Observer store.Observer // may be nil
	// Attempts bounds each request of S3, Azure or SFTP; default as in [s3.Options], [azure.Options] and [sftp.Options]
	Attempts int
	Keys     *sealed.Keys // with which all is encrypted; default none
	Anchor   string       // key of an object without which a directory is not the one that is meant; default any is
}

// Open returns the store at l. It asks nothing of it yet.
func (l Location) Open(ctx context.Context, o Options) (store.Store, error) {
	st, err := l.connect(ctx, o)
	if err != nil {
		return nil, err
	}
	if o.Keys == nil {
		return sealed.Guard(st), nil
	}
	return sealed.New(st, o.Keys), nil
}

// connect returns the store at l as it is.
func (l Location) connect(ctx context.Context, o Options) (store.Store, error) {
	switch l.Scheme {
	case "file":
		d, err := dir.New(l.Path, o.Observer)
		if err != nil {
			return nil, err
		}
		return d.Anchored(o.Anchor), nil
	case "s3":
		return s3.New(ctx, s3.Options{
			Bucket: l.Bucket, Prefix: l.Path, Endpoint: l.Endpoint, Region: l.Region, PathStyle: l.PathStyle,
			Attempts: o.Attempts, Own: layout.IsSegment, Observer: o.Observer,
		})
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
	return nil, wrong("it is empty")
}

// Open parses a URL and opens the store there.
func Open(ctx context.Context, raw string, o Options) (store.Store, error) {
	l, err := Parse(raw)
	if err != nil {
		return nil, err
	}
	return l.Open(ctx, o)
}
