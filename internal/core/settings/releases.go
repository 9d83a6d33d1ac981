package settings

import (
	"maps"
	"slices"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/config"
)

// maxFailedReleases is the number of failed deploys that the cluster remembers.
const maxFailedReleases = 16

// execDigests maps each of the [config.ApplicationSettings] to a digest of its value, which may hold a secret.
type execDigests map[string]string

func execValues(c config.Config) map[string]string {
	return map[string]string{"exec": c.Exec, "exec-primary": c.ExecPrimary, "exec-dir": c.ExecDir,
		"exec-env-file": c.ExecEnvFile, "exec-health": c.ExecHealth}
}

func execDigestsOf(c config.Config) execDigests {
	digests := execDigests{}
	for key, value := range execValues(c) {
		digests[key] = digest([]string{value})
	}
	return digests
}

// releases is the primary's knowledge of the members' releases. Every member retains the latest copy, so that it outlasts a
// change of primary and a rolling restart. Its contents are never modified in place.
type releases struct {
	Dirs   map[string]string `json:"releaseDirs,omitempty"`    // by node ID
	Failed []execDigests     `json:"failedReleases,omitempty"` // whose last deploy on a primary has failed, newest first
}

// NoteDeploy records the outcome of a deploy of the settings in c on this node, which must be the primary.
func (e *Exchange) NoteDeploy(c config.Config, failed bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	deployed := execDigestsOf(c)
	all := slices.DeleteFunc(slices.Clone(e.releases.Failed), func(d execDigests) bool { return maps.Equal(d, deployed) })
	if failed {
		all = slices.Insert(all, 0, deployed)
	}
	e.releases.Failed = all[:min(len(all), maxFailedReleases)]
}

// ReleaseDirs returns the members' last known [Report].ReleaseDir, by node ID.
func (e *Exchange) ReleaseDirs() map[string]string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.releases.Dirs
}

// FailedReleases returns, by name, this primary's successors that have the settings of a failed deploy. Each value holds the flags
// of "lsnode setup" that restore the primary's settings. Only the primary has the reports for that.
func (e *Exchange) FailedReleases() map[string]string {
	e.mu.Lock()
	defer e.mu.Unlock()
	found := map[string]string{}
	for _, m := range successorsOf(e.membersLocked(), e.roles.Cluster.Self()) {
		for _, failed := range e.releases.Failed {
			if flags := restoringFlags(e.config, failed, m.Report); flags != "" {
				found[m.Name] = flags
			}
		}
	}
	return found
}

// restoringFlags returns the flags that lead from a failed deploy's settings to the primary's, or "" unless the successor has
// the failed value of each, and the failed release's directory. Other settings may differ between hosts. Anyone may read the
// status, so the flags show only paths.
func restoringFlags(primary config.Config, failed execDigests, successor *Report) (flags string) {
	if successor == nil || successor.Exec["exec-dir"] != failed["exec-dir"] {
		return ""
	}
	values, current := execValues(primary), execDigestsOf(primary)
	for _, key := range config.ApplicationSettings {
		switch {
		case failed[key] == current[key]:
		case successor.Exec[key] != failed[key]:
			return ""
		case values[key] == "", traits.Has(key, traits.Path):
			flags += " --" + key + " " + shellword.Quote(values[key])
		default:
			flags += " --" + key + " VALUE_ON_THE_PRIMARY"
		}
	}
	return flags
}
