package cli

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/host/systemd"
	"github.com/lsnode/lsnode/walstream"
)

// installation holds the paths at which the package sets up a host's node. Commands use them to find that
// node when no flag names one. The zero value finds nothing.
type installation struct {
	config      string // the configuration file
	environment string // the file with the service's environment variables
	dataDir     string // the data directory, unless the configuration file names another
}

// packagePaths are the paths of the lsnode package and of the container image.
var packagePaths = installation{config: "/etc/lsnode/lsnode.yml", environment: "/etc/lsnode/environment",
	dataDir: "/var/lib/lsnode"}

// installedSetting returns the values of one key in the installed configuration file. It returns nil if the
// file lacks the key or cannot be read. Other keys are not examined, because they may refer to variables that
// only the service has.
func (a *app) installedSetting(key string) []string {
	if a.installed.config == "" {
		return nil
	}
	body, err := readConfigFile(a.installed.config)
	if err != nil {
		return nil
	}
	root, err := parseMapping(a.installed.config, body)
	if err != nil {
		return nil
	}
	for i := 0; i+1 < len(root.Content); i += 2 {
		if root.Content[i].Value == key {
			v, _ := parseValue(root.Content[i+1], append(a.installedEnvironment(), a.settings.environ...)) // an invalid value counts as absent
			return v.values
		}
	}
	return nil
}

// installedDataDir returns the data directory of the installed node, or "" if there is none.
func (a *app) installedDataDir() string {
	dir := cmp.Or(append(a.installedSetting("data-dir"), a.installed.dataDir)...)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return dir
}

// defaultToInstalled selects the installed node's archive, with its keys and credentials, if neither --archive
// nor the command's argument, named, is a URL.
func (f *archiveFlags) defaultToInstalled(a *app, named string) {
	if len(f.Archive) > 0 || named != "" && !walstream.ValidName(named) {
		return
	}
	for _, url := range a.installedSetting("archive") {
		f.Archive = append(f.Archive, archiveURL(url))
	}
	if len(f.Archive) == 0 {
		return
	}
	if len(f.Identity) == 0 {
		f.Identity = a.installedSetting("archive-identity")
	}
	service := a.installedEnvironment()
	replaceVariables("AWS_", service)
	replaceVariables("AZURE_", service)
}

// replaceVariables replaces this process's variables that start with prefix by those among entries, if there
// are any. The stores' libraries read credentials from the environment, and a mixture of the user's and the
// service's would be invalid. AWS_CA_BUNDLE is no credential and stays.
func replaceVariables(prefix string, entries []string) {
	entries = slices.DeleteFunc(slices.Clone(entries), func(entry string) bool { return !strings.HasPrefix(entry, prefix) })
	if len(entries) == 0 {
		return
	}
	// A failure below shows as missing or wrong credentials.
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, prefix) && name != "AWS_CA_BUNDLE" {
			_ = os.Unsetenv(name)
		}
	}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		_ = os.Setenv(name, value)
	}
}

// installedEnvironment returns the service's variables as NAME=VALUE entries, or nil if this user may not read
// them.
func (a *app) installedEnvironment() []string {
	text, err := readConfigFile(a.installed.environment)
	if err != nil {
		return nil
	}
	environment := systemd.ReadEnvironment(string(text))
	return environment.Variables()
}
