// Package storeurl parses and formats the store URLs that package open documents. It imports no store, so a package
// that only validates URLs does not link the cloud SDKs.
package storeurl

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/store"
)

// ErrURL means that a URL is not a valid store URL.
var ErrURL = errors.New("invalid archive URL")

// Location is a parsed store URL. It converts to open.Location, which documents the fields.
type Location struct {
	Scheme, Path, Bucket, Endpoint, Region string
	PathStyle, Unconditional               bool
	Account, User, Host, Key, KnownHosts   string
}

// Parse parses an archive URL. Its errors wrap [ErrURL], and omit passwords and the values of credential parameters.
func Parse(raw string) (Location, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return Location{}, urlError("syntax error; encode special characters as %%XX")
	}
	if u.User != nil && (u.Scheme == "s3" || u.Scheme == "az" || u.Scheme == "file") {
		hint := awsCredentialsHint
		if u.Scheme == "az" {
			hint = azureCredentialsHint
		}
		return Location{}, urlError("credentials in the URL would be exposed; %s", hint)
	}
	if u.Fragment != "" {
		return Location{}, urlError("# must be encoded as %%23")
	}
	switch u.Scheme {
	case "s3":
		return parseS3(u)
	case "az":
		return parseAzure(u)
	case "abs":
		return parseLitestreamAzure(u)
	case "sftp":
		return parseSFTP(u)
	case "file":
		return parseFile(u)
	case "":
		if u.Host == "" && u.RawQuery == "" && path.IsAbs(u.Path) && path.Clean(u.Path) != "/" {
			return Location{}, urlError("write a directory as a URL: %s", &url.URL{Scheme: "file", Path: u.Path})
		}
		return Location{}, urlError("it must start with az://, sftp://, s3:// or file:///")
	}
	return Location{}, urlError("unknown scheme %s://; use az://, sftp://, s3:// or file:///", u.Scheme)
}

const awsCredentialsHint = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a shared credentials file or a role"

func urlError(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrURL}, args...)...)
}

func parseFile(u *url.URL) (Location, error) {
	switch {
	case u.Host != "" && u.Host != "localhost" || u.Opaque != "":
		return Location{}, urlError("a directory needs three slashes and an absolute path, as in file:///srv/archive")
	case u.RawQuery != "":
		return Location{}, urlError("a file:// URL does not accept query parameters")
	case path.Clean("/"+u.Path) == "/":
		return Location{}, urlError("the directory is missing; use a URL such as file:///srv/archive")
	}
	return Location{Scheme: u.Scheme, Path: path.Clean(u.Path)}, nil
}

func parseS3(u *url.URL) (Location, error) {
	l, err := parseBucket(u, "bucket", awsCredentialsHint)
	if err != nil {
		return Location{}, err
	}
	style, conditional := "", ""
	err = parseQuery(u, awsCredentialsHint, parameter{"endpoint", &l.Endpoint}, parameter{"region", &l.Region},
		parameter{"path-style", &style}, parameter{unconditional.Parameter, &conditional})
	if err != nil {
		return Location{}, err
	}
	if err := checkEndpoint(l.Endpoint, u.Scheme, awsCredentialsHint); err != nil {
		return Location{}, err
	}
	l.PathStyle = l.Endpoint != ""
	if style != "" {
		if l.PathStyle, err = strconv.ParseBool(style); err != nil {
			return Location{}, urlError("path-style=%s must be true or false", style)
		}
	}
	has, err := strconv.ParseBool(cmp.Or(conditional, "true"))
	if err != nil {
		return Location{}, urlError("%s=%s must be true or false", unconditional.Parameter, conditional)
	}
	l.Unconditional = !has
	return l, nil
}

// parseBucket parses the bucket and prefix of u. Error messages call the bucket by the given noun. The hint
// explains how to pass credentials.
func parseBucket(u *url.URL, noun, hint string) (Location, error) {
	l := Location{Scheme: u.Scheme, Bucket: u.Host, Path: strings.Trim(u.Path, "/")}
	if l.Bucket == "" || u.Opaque != "" {
		return Location{}, urlError("the %s is missing; use %s://%s/prefix", noun, u.Scheme, noun)
	}
	// Catch credentials in the URL. If the secret in KEY:SECRET@BUCKET contains a slash, the "@" ends up in the
	// path.
	if strings.Contains(l.Path, "@") {
		return Location{}, urlError("the prefix must not contain @, and credentials in the URL would be exposed; %s", hint)
	}
	if l.Path != "" && store.CheckKey(l.Path) != nil {
		return Location{}, urlError("prefix %q must contain only letters, "+
			"digits and . _ - in segments separated by single slashes",
			l.Path)
	}
	return l, nil
}

func checkEndpoint(endpoint, scheme, hint string) error {
	if endpoint == "" {
		return nil
	}
	u, err := url.Parse(endpoint)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "":
		return urlError("endpoint must be a URL such as http://HOST:PORT or https://HOST")
	case u.User != nil:
		return urlError("credentials in the endpoint would be exposed; %s", hint)
	case u.RawQuery != "" || u.Fragment != "":
		return urlError("endpoint must not have query parameters; append them to the %s:// URL with &", scheme)
	}
	return nil
}

// String returns the location as a URL that [Parse] accepts, or "" for the zero Location.
func (l Location) String() string {
	switch l.Scheme {
	case "file":
		return (&url.URL{Scheme: l.Scheme, Path: l.Path}).String()
	case "sftp":
		return l.sftpURL()
	}
	q := map[string]string{"endpoint": l.Endpoint, "region": l.Region, "account": l.Account}
	if l.Scheme == "s3" && l.PathStyle != (l.Endpoint != "") {
		q["path-style"] = strconv.FormatBool(l.PathStyle)
	}
	if l.Unconditional {
		q[unconditional.Parameter] = "false"
	}
	u := url.URL{Scheme: l.Scheme, Host: l.Bucket, RawQuery: store.Query(q)}
	if l.Path != "" {
		u.Path = "/" + l.Path
	}
	return u.String()
}
