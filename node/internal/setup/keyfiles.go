//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
)

// keyFile is a file with keys or other secrets that a flag names. A site file has only its path, so that one stolen file
// does not give both the archive and the key that decrypts it.
type keyFile struct{ flag, path string }

// keyFileFlags lists the flags whose values are such files.
var keyFileFlags = []string{
	"archive-identity", "exec-env-file", "http-admin-token-file", "http-read-token-file", "http-sql-token-file", "http-cert", "http-key",
	"http-client-ca", "nats-credentials", "nats-nkey", "nats-ca",
}

// keyFiles returns the files that the service reads once the request is applied.
func (s *Service) keyFiles(r Request) (files []keyFile) {
	add := func(flag string, paths ...string) {
		for _, path := range paths {
			if f := (keyFile{flag, path}); filepath.IsAbs(path) && !slices.Contains(files, f) {
				files = append(files, f)
			}
		}
	}
	for _, flag := range keyFileFlags {
		add(flag, s.requested(r, flag)...)
	}
	for _, text := range s.requested(r, "archive") {
		if at, err := open.Parse(text); err == nil {
			add("archive", at.Key, at.KnownHosts)
		}
	}
	for _, sink := range s.requested(r, "changes-to") {
		_, options, _ := strings.Cut(sink, "#")
		for option := range strings.SplitSeq(options, "&") {
			key, raw, _ := strings.Cut(option, "=")
			if path, err := url.PathUnescape(raw); err == nil && slices.Contains([]string{"secret", "credentials", "nkey", "ca"}, key) {
				add("changes-to", path)
			}
		}
	}
	return files
}

// ambientCredentials returns the existing files and directories from which the archive's clients take credentials,
// although no flag names them.
func (s *Service) ambientCredentials(home string, urls []string) (paths []string) {
	for _, text := range urls {
		switch at, _ := open.Parse(text); at.Scheme {
		case "s3":
			paths = append(paths, filepath.Join(home, ".aws"))
		case "sftp":
			paths = append(paths, filepath.Join(home, ".ssh"))
		}
	}
	for _, name := range []string{"AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "AWS_CA_BUNDLE", "SSL_CERT_FILE"} {
		paths = append(paths, lastValue(s.environment.Variables(), name))
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool { return !pathExists(path) })
}

// checkKeyFiles returns an error for each key file that the service could not read.
func (s *Service) checkKeyFiles(r Request, chosen systemd.User) error {
	account, err := s.effectiveAccount(chosen)
	_, moreGroups := s.dropIns().Custom("SupplementaryGroups")
	accessKnown := err == nil && !moreGroups
	var errs []error
	for _, f := range s.keyFiles(r) {
		switch {
		case !pathExists(f.path):
			errs = append(errs, fmt.Errorf("%s does not exist on this host; copy it there for user %s, or name another file with --%s",
				f.path, chosen.Name, f.flag))
		case accessKnown && !account.CanAccess("-r", f.path):
			errs = append(errs, fmt.Errorf("user %s cannot read %s; give the file to that user, or name another file with --%s",
				account.Name, f.path, f.flag))
		}
	}
	return errors.Join(errs...)
}
