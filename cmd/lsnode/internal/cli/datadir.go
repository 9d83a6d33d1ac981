package cli

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/proclocks"
)

// systemDataDir returns the data directory of the node that is installed on this host, which need not exist.
func (a *app) systemDataDir() string {
	return cmp.Or(append(a.installedSetting("data-dir"), a.installed.dataDir)...)
}

// userDataDir returns the data directory for a user who cannot write to the system's, or "" if there is none.
func (a *app) userDataDir() string {
	state, _ := lookupEnv(a.settings.environ, "XDG_STATE_HOME")
	if home, _ := lookupEnv(a.settings.environ, "HOME"); !filepath.IsAbs(state) {
		state = filepath.Join(home, ".local", "state")
	}
	if a.installed.dataDir == "" || !filepath.IsAbs(state) {
		return ""
	}
	return filepath.Join(state, "lsnode")
}

// installedDataDir returns the data directory that commands use by default, or "" if none exists. The user's own
// takes precedence while its node runs.
func (a *app) installedDataDir() string {
	system, user := a.systemDataDir(), a.userDataDir()
	switch {
	case nodeRunsIn(user), !pathExists(system) && pathExists(user):
		return user
	case pathExists(system):
		return system
	}
	return ""
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// nodeRunsIn reports whether a process is known to hold the lock of a data directory. It reads the kernel's list of
// locks, because trying the lock could make a starting node fail.
func nodeRunsIn(dataDir string) bool {
	holder, err := os.ReadFile(filepath.Join(dataDir, "lock"))
	if dataDir == "" || err != nil {
		return false
	}
	pid, _, _ := strings.Cut(strings.TrimPrefix(string(holder), "pid "), ":")
	locks, _ := proclocks.List(context.Background()) // fails on other systems
	for lock := range locks {
		if lock.Kind == "FLOCK" && strconv.Itoa(lock.PID) == pid {
			return true
		}
	}
	return false
}
