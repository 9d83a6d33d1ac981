//go:build linux && cgo

package setup

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/firststart"
	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// servicePlan is a validated change to the service.
type servicePlan struct {
	config     node.Config
	account    systemd.User
	needs      systemd.Needs
	dirs       []string         // directories to create
	configFile systemd.File     // the new configuration file
	otherFiles []systemd.File   // the token file, the environment file and the systemd drop-in files
	changed    []string         // keys of the changed settings, and descriptions of other changes
	stored     []string         // keys of further changed settings, which the node needs only at its next start
	inherited  declared.Archive // the cluster's archive, if this host would continue it as primary

	environment string // the text of the new environment file, with the service's command
	// applicationEnv is true if the node reads none of the variables that the plan changes.
	applicationEnv bool
	// deployTo is the running node's status if a restart of its application is enough to apply the plan, and otherwise nil.
	deployTo *api.Status
}

// files returns all planned files, in the order of their installation.
func (p servicePlan) files() []systemd.File { return append(slices.Clone(p.otherFiles), p.configFile) }

// plan stores the view's flags in its configuration and validates the result. It does not change the installed service or
// its files.
func (v view) plan(ctx context.Context, account systemd.User) (p servicePlan, err error) {
	given, err := v.changedSettings(ctx)
	if err != nil {
		return p, err
	}
	p = servicePlan{account: account, configFile: v.configFileFor(account)}
	if p.configFile.Text, err = systemd.Edit(v.settings.text, given); err != nil {
		return p, err
	}
	cfg, command, err := v.checkConfig(p.configFile.Text)
	if err != nil {
		return p, err
	}
	p.config, p.inherited = cfg, v.inheritedArchive(ctx, cfg)
	v.planFiles(&p, command)
	if err := p.needs.Check(); err != nil {
		return p, err
	}
	v.listChanges(&p, given)
	v.planHTTPS(&p)
	return p, nil
}

// planFiles adds the directories and the files other than the configuration. The command is "run" or "join".
func (v view) planFiles(p *servicePlan, command string) {
	command = "COMMAND=" + command
	// A member resumes in the same way under both commands.
	onlyCommand := v.installed.member && v.settings.environment == v.installed.environmentFile
	sameCommand := v.installed.member || slices.Contains(v.settings.variables, command)
	environment := systemd.ReadEnvironment(v.settings.environment)
	environment.Set(command)
	p.environment, p.applicationEnv = environment.Text(), v.applicationEnv && sameCommand
	cfg := p.config
	p.dirs = slices.Concat(databaseDirs(cfg), archiveDirs(cfg.Archives()), v.writable)
	data := append([]string{cfg.DataDir}, databaseDirs(cfg)...)
	p.needs = systemd.Needs{Writes: slices.Concat(data, archiveDirs(cfg.Archives()), archiveDirs(p.inherited.URLs)),
		Extra: v.writable, Program: cfg.HasApplication(), Strict: systemd.UnitIsStrict(),
		Choice: nextChoice(v.sandbox, v.hadProgram, cfg.HasApplication()), DropIns: v.dropIns()}
	p.otherFiles = []systemd.File{
		v.plainFile(*p), // first, or it would count as deleted after an interruption
		{Path: v.path(serviceToken), Text: v.token + "\n", Mode: 0o600, Owner: p.account, NoRestart: !v.tokenCorrected()},
		{Path: v.path(EnvironmentFile), Text: p.environment, Mode: 0o600, NoRestart: onlyCommand},
		{Path: v.path(serviceUser), Text: systemd.UserDropIn(p.account.Name, p.account.Group), Mode: 0o644},
		v.sandboxFile(p.needs),
		{Path: v.path(serviceMounts), Text: systemd.AfterMounts(data), Mode: 0o644, NoRestart: true},
	}
	// The marker must not create a data directory, except the one whose owner and mode systemd corrects.
	if v.tokenNew && (cfg.DataDir == v.path(DataDir) || pathExists(cfg.DataDir)) {
		path, text := firststart.NewTokenMarker(cfg.DataDir, v.token)
		p.otherFiles = append(p.otherFiles, systemd.File{Path: path, Text: text, Mode: 0o600, Owner: p.account, NoRestart: true})
	}
}

// listChanges sets p.changed and p.stored from the changed settings and the planned files.
func (v view) listChanges(p *servicePlan, changed flags) {
	for _, one := range changed {
		if v.installed.member && traits.Has(one.Key, traits.Discovery) {
			p.stored = append(p.stored, one.Key)
		} else {
			p.changed = append(p.changed, one.Key)
		}
	}
	p.configFile.NoRestart = len(p.changed) == 0
	names := map[string]string{
		v.path(serviceToken): "token", v.path(EnvironmentFile): "environment", v.path(serviceUser): "user",
		v.path(servicePaths): "sandbox", v.path(servicePlain): "sandbox",
	}
	for _, f := range p.otherFiles {
		if !f.NoRestart && f.Differs() && !slices.Contains(p.changed, names[f.Path]) {
			p.changed = append(p.changed, names[f.Path])
		}
	}
}

// changedSettings returns the flags that differ from the configuration file. Settings that matter
// only for a bootstrap are ignored once the host is a cluster member.
//
// A "db" setting normally replaces the configured databases. On a cluster member, or with --inherit, the two
// lists are merged so that no replicated database is dropped.
func (v view) changedSettings(ctx context.Context) (all []systemd.Setting, err error) {
	for _, one := range v.settings.flags {
		have := v.settings.stored(one.Key)
		clearsPeers := one.Key == "peers" && len(one.Values) == 0
		if v.installed.member && (clearsPeers || traits.Has(one.Key, traits.Bootstrap)) {
			continue
		}
		if (v.installed.member || v.inherited) && one.Key == "db" {
			checkUnused := func(name string) error { return v.checkNeverRegistered(ctx, name) }
			if one.Values, err = mergeDatabases(v.withoutReplaced(v.replicatedDatabases(), one.Values), one.Values, checkUnused); err != nil {
				return nil, err
			}
		}
		if !slices.Equal(have, one.Values) {
			all = append(all, one)
		}
	}
	return v.withoutNeedlessReplace(ctx, all), nil
}

// withoutNeedlessReplace omits the "replace" setting on a running node that refuses no file and gets no new
// database. That node would restart for nothing.
func (v view) withoutNeedlessReplace(ctx context.Context, changed []systemd.Setting) []systemd.Setting {
	i := slices.IndexFunc(changed, func(one systemd.Setting) bool {
		return one.Key == "replace" && slices.Equal(one.Values, []string{"true"})
	})
	if i < 0 || slices.ContainsFunc(changed, func(one systemd.Setting) bool { return traits.Has(one.Key, traits.Databases) }) {
		return changed
	}
	ctx, cancel := context.WithTimeout(ctx, peerProbeTimeout)
	defer cancel()
	client, err := api.LocalClient(v.dataDir())
	if err != nil {
		return changed
	}
	st, err := client.Status(ctx)
	if err != nil || slices.ContainsFunc(st.Databases, func(db api.Database) bool { return db.State == api.StateRefused }) {
		return changed
	}
	return slices.Delete(changed, i, i+1)
}

// databaseDirs returns the directories that hold the databases of cfg.
func databaseDirs(cfg node.Config) (dirs []string) {
	for _, db := range cfg.Databases {
		dirs = append(dirs, filepath.Dir(db.Path))
	}
	if cfg.DBDir != "" {
		dirs = append(dirs, cfg.DBDir)
	}
	return dirs
}

// archiveDirs returns the directories of the file:// archives among urls.
func archiveDirs(urls []string) (dirs []string) {
	for _, url := range urls {
		if at, err := open.Parse(url); err == nil && at.Scheme == "file" {
			dirs = append(dirs, at.Path)
		}
	}
	return dirs
}
