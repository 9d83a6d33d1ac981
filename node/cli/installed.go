package cli

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
)

// installation holds the paths at which the package sets up a host's node. Commands use them to find that
// node when no flag names one. The zero value finds nothing.
type installation struct {
	config  string // the configuration file
	dataDir string // the data directory, unless the configuration file names another
}

// packagePaths are the paths of the lsnode package and of the container image.
var packagePaths = installation{config: "/etc/lsnode/lsnode.yml", dataDir: "/var/lib/lsnode"}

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
			v, _ := parseValue(root.Content[i+1], a.settings.environ) // an invalid value counts as absent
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
