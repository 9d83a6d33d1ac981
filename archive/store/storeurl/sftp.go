package storeurl

import (
	"net/netip"
	"net/url"
	"path"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/archive/store"
)

const sshKeyHint = "use a key from the SSH agent, from ~/.ssh, or from a file specified with ?key=FILE"

func parseSFTP(u *url.URL) (Location, error) {
	l := Location{Scheme: u.Scheme, Path: path.Clean("/" + u.Path)}
	if u.User != nil {
		if _, ok := u.User.Password(); ok {
			return Location{}, urlError("a password in the URL would be exposed; %s", sshKeyHint)
		}
		l.User = u.User.Username()
	}
	if u.Opaque != "" || !isHost(u.Hostname()) {
		return Location{}, urlError("the host is missing or invalid; use a URL such as sftp://user@host/srv/archive")
	}
	l.Host = strings.TrimSuffix(u.Host, ":")
	if port := u.Port(); port != "" {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return Location{}, urlError("port %s must be between 1 and 65535", port)
		} else if n == 22 {
			l.Host = strings.TrimSuffix(l.Host, ":"+port)
		}
	}
	if l.Path == "/" {
		return Location{},
			urlError("the directory is missing; use sftp://user@host/srv/archive, " +
				"or sftp://user@host/~/archive for a path in the user's home directory")
	}
	if err := parseQuery(u, sshKeyHint, parameter{"key", &l.Key},
		parameter{"known-hosts", &l.KnownHosts}); err != nil {
		return Location{}, err
	}
	// The error omits the parameter's value, because the user may have passed the private key itself instead of
	// its path.
	if !isFile(l.Key) || !isFile(l.KnownHosts) {
		return Location{}, urlError("key and known-hosts must be file paths, such as /etc/lsnode/id_ed25519 or ~/.ssh/id_ed25519")
	}
	return l, nil
}

// isFile reports whether name is empty or a plausible path starting with "/" or "~/".
func isFile(name string) bool {
	return name == "" || (strings.HasPrefix(name, "/") || strings.HasPrefix(name, "~/")) &&
		!strings.ContainsAny(name, "\n\x00")
}

// isHost reports whether host is an IP address without an IPv6 zone, or a name made of ASCII letters, digits,
// dots, hyphens and underscores.
func isHost(host string) bool {
	if address, err := netip.ParseAddr(host); err == nil {
		return address.Zone() == ""
	}
	invalidChar := func(r rune) bool {
		return r != '.' && r != '-' && r != '_' && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}
	return host != "" && strings.IndexFunc(host, invalidChar) < 0
}

// sftpURL implements String for an SFTP location.
func (l Location) sftpURL() string {
	u := url.URL{Scheme: l.Scheme, Host: l.Host, Path: l.Path}
	if l.User != "" {
		u.User = url.User(l.User)
	}
	u.RawQuery = store.Query(map[string]string{"key": l.Key, "known-hosts": l.KnownHosts})
	return u.String()
}
