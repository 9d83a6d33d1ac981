package config

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// HTTPSOff, as the only entry of Config.HTTPS, ends HTTPS on every host.
const HTTPSOff = "off"

// Limits of DNS, and of common certificate authorities.
const (
	maxHostName   = 253
	maxHTTPSNames = 100
)

// hostNamePattern matches a name with at least two labels. The last one starts with a letter, which excludes IP addresses.
var hostNamePattern = lazyregexp.New(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z]([a-z0-9-]{0,61}[a-z0-9])?$`)

// HTTPSNames returns the values of --https in lowercase, sorted, and without empty or repeated ones.
func HTTPSNames(values []string) (names []string) {
	for _, value := range values {
		if value != "" {
			names = append(names, strings.ToLower(value))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func isHostName(name string) bool {
	return len(name) <= maxHostName && hostNamePattern.MatchString(name)
}

// invalidNameError explains why a value of --https is no host name.
func invalidNameError(name string) error {
	if ascii, err := idna.Lookup.ToASCII(name); err == nil && isHostName(ascii) {
		return fmt.Errorf("--https %q: a certificate needs the name's ASCII form; pass --https %s", name, ascii)
	}
	return fmt.Errorf("--https %q: expected a DNS name in ASCII, such as app.example.com, without a scheme or a port", name)
}

// validateHTTPSNames checks the cluster's names and the authority's URL.
func (c Config) validateHTTPSNames() (errs []error) {
	names := HTTPSNames(c.HTTPS)
	if len(names) > maxHTTPSNames {
		errs = append(errs, fmt.Errorf("--https has %d names, but a certificate holds at most %d", len(names), maxHTTPSNames))
	}
	for _, name := range names {
		switch {
		case name == HTTPSOff && len(names) > 1:
			errs = append(errs, errors.New("--https off ends HTTPS, so it cannot be combined with names"))
		case name == HTTPSOff:
		case strings.HasPrefix(name, "*."):
			errs = append(errs, fmt.Errorf("--https %q: lsnode cannot order a wildcard; list each name, or use --https-cert", name))
		case !isHostName(name):
			errs = append(errs, invalidNameError(name))
		}
	}
	if c.HTTPSACME == "" {
		return errs
	}
	// The status shows the URL, so it must not contain a password. For the same reason, the error does not repeat it.
	if u, err := url.Parse(c.HTTPSACME); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		errs = append(errs, errors.New("--https-acme: expected the https:// URL of an ACME directory, without credentials"))
	}
	return errs
}
