//go:build linux && cgo

package setup

import (
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// otherUsers selects the permissions of users who are neither a file's owner nor in its group.
const otherUsers = 0o007

// installedConfig returns the configuration file with its present owner, group and mode, and without text.
func (h host) installedConfig() systemd.File { return systemd.Installed(h.path(ConfigFile), 0o644) }

// configFileFor returns the configuration file for a service that runs as account, without text. Other users lose
// access if a setting can contain a password. Otherwise, the file keeps its mode and group as far as the service allows.
func (v view) configFileFor(account systemd.User) systemd.File {
	file := v.installedConfig()
	wasPublic := file.Mode&otherUsers != 0
	hide := v.private || v.settings.mayHoldSecret()
	if hide {
		file.Mode &^= otherUsers
	}
	// Only systemd can resolve some accounts, such as a name with a specifier.
	if reader, err := v.effectiveAccount(account); err == nil {
		return file.ReadableBy(reader)
	}
	if hide && wasPublic { // the service may have read the file as one of the other users
		return file.ReadableBy(account)
	}
	return file
}

// effectiveAccount returns the account that the service runs as, given setup's choice and the operator's later drop-ins.
func (h host) effectiveAccount(chosen systemd.User) (systemd.User, error) {
	return h.dropIns().AccountAfter(filepath.Base(serviceUser), chosen)
}

// reportOverruled warns of the operator's choices that a plan overrules: the access to the configuration file, and the
// settings in other drop-ins. With onlyChanges, it skips setup's unchanged drop-ins, because deploy/hosts.sh takes any
// output but "unchanged" for a restart.
func (v view) reportOverruled(p servicePlan, onlyChanges bool) {
	reader, err := v.effectiveAccount(p.account)
	private := p.configFile.Mode&otherUsers == 0
	switch {
	case err != nil && private && (!onlyChanges || p.configFile.Differs()):
		v.cli.Messagef("warning: setup cannot look up the User or Group of a drop-in in %s; make sure that the service can read %s\n",
			serviceDropIns, ConfigFile)
	case err == nil && p.configFile.OpensToGroup(v.installedConfig()):
		v.cli.Messagef("warning: the service must read %s, so setup gives that file the group %s and mode %04o\n",
			ConfigFile, reader.Group, p.configFile.Mode)
	}
	dir := v.path(serviceDropIns)
	dropIns := systemd.ReadDropIns(dir)
	for _, f := range p.otherFiles {
		known := onlyChanges && !f.Differs()
		if filepath.Dir(f.Path) != dir || known {
			continue
		}
		for _, c := range dropIns.OverruledBy(filepath.Base(f.Path), f.Text) {
			remedy := "move it to " + serviceDropIns + "/zz-local.conf, which systemd reads later"
			if c.Loser.Key == "User" {
				remedy = "pass it as --user"
			}
			v.cli.Messagef("warning: setup's %s overrules %s; to keep your value, %s\n", c.Winner, c.Loser, remedy)
		}
	}
}

// reportOverriddenFlags warns of each flag that has no effect, because one of the service's variables gives the setting
// another value. It prints neither value, because a value can contain a password.
func (v view) reportOverriddenFlags() {
	for _, flag := range v.passed {
		if values, overridden := v.settings.overrides[flag.Key]; overridden && !slices.Equal(values, flag.Values) {
			v.cli.Messagef("warning: --%s has no effect, because %s in %s overrides it with another value; "+
				"remove that variable, and run \"systemctl restart lsnode\"\n", flag.Key, v.cli.EnvName(flag.Key), EnvironmentFile)
		}
	}
}
