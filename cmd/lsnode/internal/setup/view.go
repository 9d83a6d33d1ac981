//go:build linux && cgo

package setup

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
)

// inputs holds everything that the result of [host.resolve] depends on.
type inputs struct {
	installed installation
	request   Request

	// site or shared is the content of the file of --inherit, depending on its format. Both are nil without such a file.
	site   *siteFile
	shared *sharedSettings
	// dataDirCluster is the cluster of the data directory that a host would use with a site file, or "" if there is none.
	dataDirCluster string
	// live is what the site file's running cluster reports to a joining host.
	live liveCluster

	newToken        string // a random token, in case the request needs one
	hasRuntimeDir   bool   // the running service can receive new variables
	inheritsArchive bool   // the data directory has a record of the cluster's archive
}

// secrets returns every variable and token among the inputs, as NAME=VALUE.
func (in inputs) secrets() []string {
	all := slices.Concat(in.installed.secrets(), in.request.Environment, []string{"TOKEN=" + in.request.Token, "TOKEN=" + in.newToken})
	if in.site != nil {
		all = slices.Concat(all, in.site.Settings.Environment, []string{"TOKEN=" + in.site.Token})
	}
	if in.shared != nil {
		all = append(all, in.shared.Environment...)
	}
	return all
}

// view is the service as a request would leave it. The checks and the plan take the settings only from a view, and
// nothing changes a view once [host.resolve] has returned it.
type view struct {
	host
	installed installation
	request   Request
	passed    flags // the settings on the command line
	secrets   []string

	// settings has the installed or inherited files, the request's variables, and the flags that setup stores: the passed
	// ones that apply, and those that setup adds.
	settings settings
	user     string
	writable []string
	// applicationEnv is true if the node reads none of the variables that differ from the installed ones.
	applicationEnv bool

	// sandbox and hadProgram describe the host before the request, or the member whose settings it copies.
	sandbox    systemd.Choice
	hadProgram bool

	inherited bool      // the settings come from another member
	private   bool      // that member hides its configuration file from other users
	site      *siteFile // the file from which the host joins or recovers a cluster, or nil

	token    string // of the cluster that the node is in or will join
	tokenNew bool   // this run, or the run of deploy/hosts.sh that it is part of, has generated the token
}

// resolve combines the installed files, the exported file, the flags and the variables. It is pure: it performs no I/O,
// and does not modify its inputs.
func (h host) resolve(in inputs) (v view, err error) {
	r, installed := in.request, in.installed
	v = view{host: h, installed: installed, request: r, passed: r.Settings, secrets: in.secrets(),
		settings: installed.settings, user: installed.user, writable: installed.writable, sandbox: installed.sandbox}
	if v, err = v.withInherited(in); err != nil {
		return view{}, err
	}
	v.hadProgram = v.settings.hasProgram()
	v.user = cmp.Or(r.User, v.user, packageUser)
	if len(r.Writable) > 0 {
		v.writable = slices.DeleteFunc(slices.Clone(r.Writable), func(dir string) bool { return dir == "" })
	}
	v.token, v.tokenNew = v.chooseToken(in.newToken)

	given := slices.Concat(v.passed.withMore("db", in.live.databases), v.siteFlags(in.live.archive))
	if v.settings, err = h.cli.parseSettings(v.settings.text, v.settings.environment, r.Environment...); err != nil {
		return view{}, err
	}
	v.applicationEnv = v.onlyApplicationVariables(in, given)
	if r.NodeOnly && v.applicationEnv {
		if v.settings, err = h.cli.parseSettings(v.settings.text, installed.environmentFile); err != nil {
			return view{}, err
		}
	}
	if r.NodeOnly && v.settings.storedCommands().HasApplication() {
		given = slices.DeleteFunc(given, func(one systemd.Setting) bool { return traits.Has(one.Key, traits.Application) })
	}
	v.settings = v.settings.withFlags(v.withDefaults(given))
	return v, nil
}

// withInherited returns v with the content of the file of --inherit, if that file applies to the host.
func (v view) withInherited(in inputs) (view, error) {
	isWitness := v.request.Witness || v.settings.storedValue("witness") == "true"
	switch {
	case in.site != nil:
		return v.withSite(in.site, in.dataDirCluster)
	case in.shared == nil, !v.installed.fresh, v.installed.member, isWitness:
		return v, nil
	// Without --await, a released script may rely on starting a new cluster from such a file.
	case v.request.Await && !v.passed.joins() && v.request.Token == "":
		return v, UsageError{fmt.Errorf("%s has no token, so this host would start a separate cluster; create the file with %s",
			v.request.Inherit, exportCommand)}
	}
	v, err := v.withMerged(*in.shared)
	if err != nil {
		return v, fmt.Errorf("copy the settings of a member: %w", err)
	}
	return v, nil
}

// withMerged returns v with the settings that a member has exported for deploy/hosts.sh.
func (v view) withMerged(shared sharedSettings) (view, error) {
	// The member may have no "db" entry to overwrite the example in the packaged configuration file.
	text, err := systemd.Edit(v.settings.text, removals([]string{"db"}))
	if err != nil {
		return v, err
	}
	if text, err = systemd.Merge(text, shared.Config); err != nil {
		return v, err
	}
	v.settings, err = v.cli.parseSettings(text, v.settings.environment, shared.Environment...)
	return v.withServiceOf(shared), err
}

// withServiceOf returns v with the parts of a member's settings other than the configuration and the variables.
func (v view) withServiceOf(shared sharedSettings) view {
	v.inherited, v.private = true, shared.Private
	v.user, v.writable, v.sandbox = shared.User, shared.Writable, shared.Sandbox
	return v
}

// chooseToken selects the cluster's token. An adoption gets a new one, because the site file's may have been rotated
// after a leak.
func (v view) chooseToken(newToken string) (token string, isNew bool) {
	installed := v.installed.token
	adopts := isTrue(v.passed.values("adopt-archive")) && !v.passed.joins()
	switch {
	case v.request.Token != "":
		return v.request.Token, v.request.TokenIsNew && v.site == nil
	case v.site == nil:
		return cmp.Or(installed, newToken), installed == ""
	case !adopts:
		return v.site.Token, false
	case isTrue(v.installed.settings.stored("adopt-archive")) && installed != "" && installed != v.site.Token:
		return installed, true // an earlier attempt may have claimed the archive with it
	}
	return newToken, true
}

// tokenCorrected reports whether a node that is not a member yet gets another token, and must restart to use it.
func (v view) tokenCorrected() bool {
	return !v.installed.member && v.installed.token != "" && v.installed.token != v.token
}

// withDefaults adds the defaults of "lsnode setup" to the given flags. Existing values are kept, except for
// "token-file", which always gets setup's standard path.
//
// The packaged configuration file contains an example "db" entry. On a first setup, the result may include an
// instruction to remove that entry.
func (v view) withDefaults(given flags) flags {
	all := append(slices.Clone(given), systemd.Setting{Key: "token-file", Values: []string{v.path(serviceToken)}})
	setDefault := func(key, value string) {
		if _, ok := v.settings.file[key]; !ok && !given.has(key) {
			all = append(all, systemd.Setting{Key: key, Values: []string{value}})
		}
	}
	setDefault("data-dir", v.path(DataDir))
	hadExec := v.settings.storedValue("exec") != ""
	hasProxy := given.has("proxy") || v.settings.storedValue("proxy") != ""
	if given.has("exec") && !hadExec && !hasProxy {
		// SQLite connections that were used on a follower stay read-only after a promotion. With a proxy, this value is
		// the default.
		setDefault("exec-restart", node.RestartPromote)
	}
	if given.has("exec") || hadExec {
		setDefault("exec-supervise", "true")
	}
	hasExample := v.installed.fresh && !v.installed.member && !v.inherited && v.settings.storedValue("db") == exampleDatabase
	needsNoFile := given.has("db-dir") || given.has("witness")
	if hasExample && needsNoFile && !given.has("db") {
		all = append(all, systemd.Setting{Key: "db", Remove: true})
	}
	return all
}

// exampleDatabase is the "db" value in the default configuration file of the lsnode OS package.
const exampleDatabase = "app=/srv/app/app.db"

// dataDir returns the data directory from before the request applies, in which a running node has its state.
func (v view) dataDir() string { return v.dataDirOf(v.installed.settings) }

// notef prints one line that may quote a file or a setting, without control characters and secrets.
func (v view) notef(format string, values ...any) {
	v.host.notef(v.settings.variables, format, values...)
}
