package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/store/storeurl"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/setup"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/internal/sys/textfile"
	"github.com/lsnode/lsnode/walstream"
)

// installation holds the paths at which commands look for this host's node when no flag names a node. The zero
// value disables that lookup.
type installation struct {
	config      string // the configuration file
	environment string // the file with the service's environment variables
	dropIns     string // the directory with the service's drop-ins
	dataDir     string // the data directory, unless the configuration file names another
}

// packagePaths locates a node that was installed from the OS package or runs in the container image.
var packagePaths = installation{config: setup.ConfigFile, environment: setup.EnvironmentFile, dataDir: setup.DataDir,
	dropIns: systemd.DropInDir}

// installedSetting returns the values of one setting of the node that is installed on this host. As in the service,
// a variable in its environment file overrides its configuration file.
func (a *app) installedSetting(key string) []string {
	return a.settingWith(a.installedEnvironment(), key)
}

// settingWith is like installedSetting for a service with the given variables.
func (a *app) settingWith(variables []string, key string) []string {
	if value, _ := lookupEnv(variables, envName(key)); value != "" {
		return parseVariable(key, value)
	}
	return a.installedKey(variables, key)
}

// installedKey returns the values of one key in the configuration file of the node that is installed on
// this host. It returns nil if the file cannot be read or lacks the key, or if the value is invalid or refers to
// an unset environment variable. It does not evaluate the other keys, because their values may refer to
// environment variables that only the systemd service has.
func (a *app) installedKey(variables []string, key string) []string {
	if a.installed.config == "" {
		return nil
	}
	body, err := textfile.Read(a.installed.config, maxConfigFile)
	if err != nil {
		return nil
	}
	root, err := parseMapping(a.installed.config, body)
	if err != nil {
		return nil
	}
	for i := 0; i+1 < len(root.Content); i += 2 {
		if root.Content[i].Value == key {
			v, err := parseValue(root.Content[i+1], slices.Concat(variables, a.settings.environ))
			if err != nil {
				return nil
			}
			return v.values
		}
	}
	return nil
}

// defaultToInstalled defaults to the archive of the node that is installed on this host, unless the user gave
// --archive or a URL. It also adopts that node's store credentials and, unless --identity is set, its
// decryption keys.
func (f *archiveFlags) defaultToInstalled(a *app, named string) {
	if len(f.Archive) > 0 || named != "" && !walstream.ValidName(named) {
		return
	}
	urls, installed := a.installedSetting("archive"), true
	if len(urls) == 0 {
		urls, installed = a.inheritedArchive()
	}
	for _, url := range urls {
		f.Archive = append(f.Archive, archiveURL(url))
	}
	if len(f.Archive) == 0 || !installed {
		return
	}
	if len(f.Identity) == 0 {
		f.Identity = a.installedSetting("archive-identity")
	}
	f.installed = true
	service := a.installedEnvironment()
	for _, kind := range storeurl.Kinds {
		replaceVariables(kind, service)
	}
}

// inheritedArchive returns the destinations that the local node has inherited from its cluster, and whether that node
// is the installed one. LSNODE_DATA_DIR or the file of --config can select another node.
func (a *app) inheritedArchive() (urls []string, installed bool) {
	dir := cmp.Or(a.settings.env(envName("data-dir")), cmp.Or(a.settings.file["data-dir"].values...), a.installedDataDir())
	if dir == "" {
		return nil, false
	}
	urls, err := inheritedURLs(dir)
	if err != nil {
		a.messagef("warning: cannot look up the cluster's archive: %v\n", err)
	}
	return urls, dir == a.systemDataDir()
}

// replaceVariables replaces this process's environment variables for one kind of store by the matching
// NAME=VALUE entries. If no entry matches, it changes nothing.
//
// The object stores' libraries read credentials from the environment. A mixture of the user's and the
// service's credentials would be invalid, so the old variables are removed first. AWS_CA_BUNDLE is not a
// credential and is not removed.
func replaceVariables(kind storeurl.Kind, entries []string) {
	entries = slices.DeleteFunc(slices.Clone(entries), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return !kind.ReadsVariable(name)
	})
	if len(entries) == 0 {
		return
	}
	// Ignore errors from Unsetenv and Setenv. A failure shows up later, as missing or wrong credentials when
	// the archive is accessed.
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); kind.ReadsVariable(name) && name != "AWS_CA_BUNDLE" {
			_ = os.Unsetenv(name)
		}
	}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, "=")
		_ = os.Setenv(name, value)
	}
}

// installedEnvironment returns the environment variables of the installed systemd service as NAME=VALUE
// entries. It returns nil if their file is missing or unreadable.
func (a *app) installedEnvironment() []string {
	text, err := os.ReadFile(a.installed.environment) // systemd does not decode the file either
	if err != nil {
		return nil
	}
	environment := systemd.ReadEnvironment(string(text))
	return environment.Variables()
}
