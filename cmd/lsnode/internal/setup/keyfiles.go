//go:build linux && cgo

package setup

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/certificate"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// keyFile is a file with keys or other secrets that a flag names. A site file has only its path, so that one stolen file
// does not give both the archive and the key that decrypts it.
type keyFile struct{ flag, path string }

// keyFiles returns the key files that the settings and the archives' URLs name. It omits a relative path if the service's
// working directory is unknown.
func (h host) keyFiles(in settings, archives []string) (files []keyFile) {
	dir, known := h.dropIns().WorkingDirectory()
	add := func(flag string, paths ...string) {
		for _, path := range paths {
			if path != "" && known && !filepath.IsAbs(path) {
				path = filepath.Join(dir, path)
			}
			if f := (keyFile{flag, path}); filepath.IsAbs(path) && !slices.Contains(files, f) {
				files = append(files, f)
			}
		}
	}
	for _, flag := range traits.With(traits.KeyFile) {
		add(flag, in.get(flag)...)
	}
	for _, text := range archives {
		add("archive", archiveKeyFiles(text)...)
	}
	for _, sink := range in.get("changes-to") {
		add("changes-to", sinkKeyFiles(sink)...)
	}
	return files
}

// archiveKeyFiles returns the files that an archive's URL names, except those in the service user's home directory.
func archiveKeyFiles(url string) []string {
	at, _ := open.Parse(url) // the plan reports an invalid URL
	return slices.DeleteFunc([]string{at.Key, at.KnownHosts}, func(path string) bool { return strings.HasPrefix(path, "~") })
}

// sinkKeyFiles returns the files that a value of --changes-to names.
func sinkKeyFiles(sink string) (paths []string) {
	_, options, _ := strings.Cut(sink, "#")
	for option := range strings.SplitSeq(options, "&") {
		key, raw, _ := strings.Cut(option, "=")
		value, err := url.PathUnescape(raw)
		// A secret can also be literal. Messages must not quote it as a path, even if it is malformed.
		namesSecretFile := key == "secret" && !strings.HasPrefix(value, "whsec_") && (filepath.IsAbs(value) || pathExists(value))
		if err == nil && (namesSecretFile || slices.Contains([]string{"credentials", "nkey", "ca"}, key)) {
			paths = append(paths, value)
		}
	}
	return paths
}

// usedKeyFiles returns the key files without those that the node ignores.
func (v view) usedKeyFiles() []keyFile {
	return slices.DeleteFunc(v.keyFiles(v.settings, v.settings.get("archive")), func(f keyFile) bool {
		if traits.Has(f.flag, traits.Application) {
			return !v.settings.hasProgram()
		}
		return v.settings.enabled("witness") && traits.Has(f.flag, traits.WitnessIgnores)
	})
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
		paths = append(paths, lastValue(s.installed.settings.variables, name))
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool { return !pathExists(path) })
}

// checkKeyFiles returns an error for each key file that is missing, or that the service's user cannot read.
func (h host) checkKeyFiles(files []keyFile, chosen systemd.User) error {
	account, err := h.effectiveAccount(chosen)
	account, groupsKnown := h.dropIns().Reader(account)
	accessKnown := err == nil && groupsKnown
	var errs []error
	for _, f := range files {
		switch {
		case certificate.ContainsPEM(f.path):
			errs = append(errs, fmt.Errorf("--%s takes the path of a file, not its text", f.flag))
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

// checkKeysVisible returns an error for each key file that the planned sandbox hides from the service.
func (p servicePlan) checkKeysVisible(files []keyFile) error {
	var errs []error
	for _, f := range files {
		if directive := p.needs.Hides(f.path); directive != "" {
			errs = append(errs, fmt.Errorf("the service cannot read %s, because its sandbox (%s) hides that directory; "+
				"move the file to %s, and name it with --%s", f.path, directive, filepath.Dir(ConfigFile), f.flag))
		}
	}
	return errors.Join(errs...)
}

// enterWorkingDirectory changes this process's directory to the service's, so that every check resolves a relative path in
// the settings as the node does.
func (h host) enterWorkingDirectory() error {
	dir, known := h.dropIns().WorkingDirectory()
	if !known || !pathExists(dir) {
		return nil
	}
	return os.Chdir(dir)
}
