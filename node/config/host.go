package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/archive/store/storeurl"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"golang.org/x/sys/unix"
)

// listenAddress is an address that a node listens on, and the flag that sets it.
type listenAddress struct{ flag, address string }

func (c Config) listenAddresses() []listenAddress {
	all := []listenAddress{{"--listen", c.Listen}, {"--http", c.HTTP}}
	for _, route := range c.Proxies {
		all = append(all, listenAddress{"--proxy", route.Listen})
	}
	return all
}

// validatePorts rejects listen addresses that conflict with each other.
func (c Config) validatePorts() (errs []error) {
	all := c.listenAddresses()
	for i, one := range all {
		for _, other := range all[:i] {
			if overlap(one.address, other.address) {
				errs = append(errs, fmt.Errorf("%s %s and %s %s use the same port; change one of them", other.flag, other.address,
					one.flag, one.address))
			}
		}
	}
	return errs
}

// overlap reports whether two listen addresses conflict: they have the same non-zero port, and the same
// host or a wildcard host.
func overlap(a, b string) bool {
	hostA, portA, errA := net.SplitHostPort(a)
	hostB, portB, errB := net.SplitHostPort(b)
	if errA != nil || errB != nil || portA != portB || portA == "0" {
		return false
	}
	isWildcard := func(host string) bool { ip := net.ParseIP(host); return host == "" || ip != nil && ip.IsUnspecified() }
	return hostA == hostB || isWildcard(hostA) || isWildcard(hostB)
}

// checkHost returns an error for each listen address, database path and archive destination that is
// unusable on this host. A port that is in use is not an error, because the node may be running.
func (c Config) checkHost() (errs []error) {
	for _, l := range c.listenAddresses() {
		listener, err := net.Listen("tcp", l.address)
		switch {
		case err == nil:
			err = listener.Close()
		case errors.Is(err, unix.EADDRINUSE):
			err = nil
		case errors.Is(err, unix.EADDRNOTAVAIL):
			err = fmt.Errorf("%w; use an address of this host, or 0.0.0.0 for all addresses", err)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", l.flag, l.address, WithPortHint(err)))
		}
	}
	for _, db := range c.Databases {
		if st, err := os.Stat(db.Path); err == nil && st.IsDir() {
			errs = append(errs, fmt.Errorf("database %s is a directory; specify a file, or use --db-dir",
				db.Path))
		}
	}
	for _, text := range c.Archives() {
		if err := checkArchiveFiles(text); err != nil {
			errs = append(errs, fmt.Errorf("archive %s: %w", text, err))
		}
	}
	return errs
}

// WithPortHint adds a hint about privileged ports to a permission error from listening. It returns other errors
// unchanged.
func WithPortHint(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; a port below 1024 requires root or CAP_NET_BIND_SERVICE, which lsnode.service has",
			err)
	}
	return err
}

// checkArchiveFiles checks the local directory or key files that an archive URL refers to. It does not
// contact a remote archive.
func checkArchiveFiles(url string) error {
	l, err := storeurl.Parse(url)
	if err != nil {
		return err
	}
	if l.Scheme == "file" {
		return checkDirCreatable(l.Path)
	}
	for _, file := range []string{l.Key, l.KnownHosts} {
		// Check that the SSH key and the known_hosts file exist, but only if their paths are absolute. A path
		// that starts with "~/" cannot be checked, because the node may run as a different user.
		if !filepath.IsAbs(file) {
			continue
		}
		if _, err := os.Stat(file); err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// checkDirCreatable returns an error if dir cannot be created or written to. It creates nothing. It ignores
// permission errors, because the node may run as a different user.
func checkDirCreatable(dir string) error {
	for at := dir; ; at = filepath.Dir(at) {
		st, err := os.Stat(at)
		if (errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)) && at != filepath.Dir(at) {
			continue
		}
		if err == nil && !st.IsDir() {
			err = fmt.Errorf("%s is not a directory", at)
		} else if err == nil {
			err = unix.Access(at, unix.W_OK)
		}
		if errors.Is(err, fs.ErrPermission) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s is not writable: %w; choose another directory", dir, err)
		}
		return nil
	}
}

// FileIdentity returns a string that is the same for all paths to a file, including hard links and symbolic
// links to the file or its parent directories. The file need not exist.
func FileIdentity(path string) string {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err == nil {
		return fmt.Sprintf("%d:%d", st.Dev, st.Ino)
	}
	return symlink.Resolve(path)
}

// checkDistinct returns an error if one file would be replicated under two database names, for example through
// a symbolic link. [Config.Validate] handles identical paths.
//
// If the node already replicates both names, the problem is only a warning, so that the node can still start.
func (c Config) checkDistinct() (doubled []string, err error) {
	var errs []error
	refuse := func(one, other, why string) {
		if c.hasState(one) && c.hasState(other) {
			doubled = append(doubled, why)
		} else {
			errs = append(errs, errors.New(why))
		}
	}
	known := map[string]Database{}
	for _, db := range c.Databases {
		id := FileIdentity(db.Path)
		if other, ok := known[id]; ok && other.Path != db.Path {
			refuse(other.Name, db.Name, fmt.Sprintf("databases %s and %s are links to the same file; specify it only once",
				other.Path,
				db.Path))
		}
		known[id] = db
		if found := c.watchedName(db.Path); found != "" && found != db.Name {
			refuse(found, db.Name,
				fmt.Sprintf("database %s is in --db-dir %s, which names it %q, not %q; remove its --db flag", db.Path, c.DBDir,
					found, db.Name))
		}
	}
	return doubled, errors.Join(errs...)
}

// CheckFolders catches mistyped database paths by checking that their parent directories exist. It skips
// databases that may be replicas, whose directories are created automatically. It also skips directories that
// it may not inspect.
//
// [Config.Check] does not include this check, so that a configuration can be validated before the directories
// exist.
func (c Config) CheckFolders() error {
	var errs []error
	for _, db := range c.Databases {
		dir := filepath.Dir(db.Path)
		if st, err := os.Stat(dir); len(c.Peers) > 0 || c.hasState(db.Name) || err == nil && st.IsDir() ||
			errors.Is(err, fs.ErrPermission) {
			continue
		}
		remedy := "create it, or correct the path in --db"
		if strings.Contains(dir, "=") {
			remedy += "; in NAME=PATH, the name may have only ASCII letters, digits, dots, underscores and hyphens"
		}
		errs = append(errs, fmt.Errorf("database %s, %s: directory %s does not exist; %s", db.Name, db.Path, dir, remedy))
	}
	return errors.Join(errs...)
}

// hasState reports whether the data directory has state for a database.
func (c Config) hasState(name string) bool {
	if c.DataDir == "" {
		return false
	}
	_, err := os.Stat(c.StateDir(name))
	return err == nil
}

// StateDir returns the subdirectory of the data directory that holds a database's state.
func (c Config) StateDir(name string) string { return filepath.Join(c.DataDir, "state", name) }
