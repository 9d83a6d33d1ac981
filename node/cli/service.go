//go:build linux && cgo

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
)

// Paths used on a host that runs lsnode as a systemd service.
const (
	serviceData   = "/var/lib/lsnode"
	serviceConfig = "/etc/lsnode/lsnode.yml"
	serviceEnv    = "/etc/lsnode/environment"
	serviceToken  = "/etc/lsnode/cluster.token"
	serviceUser   = "/etc/systemd/system/lsnode.service.d/user.conf"
	servicePaths  = "/etc/systemd/system/lsnode.service.d/paths.conf"
)

// service is the state of this host's lsnode systemd service, which "lsnode setup" reads and updates.
type service struct {
	app         *app
	text        string               // content of the configuration file
	values      map[string]fileValue // the settings parsed from text
	environment []string             // the service's environment, as NAME=VALUE
	user        string               // the user that the service runs as; empty if not configured
	fresh       bool                 // True if "lsnode setup" has never run on this host.
	member      bool                 // True if the node already belongs to a cluster.
	token       string               // token of the cluster that the node is in or will join; empty if none
	givenToken  string               // Cluster token passed to this run of "lsnode setup"; empty if none.
}

// openService reads the service's current configuration, environment, user and token.
func (a *app) openService() (*service, error) {
	var errs []error
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		return string(text)
	}
	s := &service{app: a, text: read(serviceConfig), user: systemd.UserOf(read(serviceUser))}
	s.environment = systemd.Environment(strings.Split(read(serviceEnv), "\n"), nil)
	cluster, err := node.ClusterOf(serviceData)
	errs = append(errs, err)
	from := serviceToken
	if s.member = cluster != ""; s.member {
		// Prefer the token in the data directory, because the node updates that file when the token is rotated.
		from = filepath.Join(serviceData, api.TokenFile)
	}
	s.token = strings.TrimSpace(read(from))
	parser, err := a.parser(new(cli))
	if err = errors.Join(append(errs, err)...); err != nil {
		return nil, err
	}
	s.values, err = parseFile(serviceConfig, []byte(s.text), flagNames(parser.Model), s.environment)
	_, ours := s.values["token-file"]
	s.fresh = !ours
	return s, err
}

// apply merges the given settings into the configuration, validates it, and installs the service's files.
// It returns the keys of the changed settings or, if no setting changed, the changed files.
func (s *service) apply(given []systemd.Setting, user string) (changed []string, err error) {
	switch {
	case s.givenToken != "" && s.member && s.givenToken != s.token:
		return nil, fmt.Errorf("its node belongs to a cluster with another token than the one given: "+
			"\"lsnode leave --data-dir %s\" takes it out of that; with an empty %s it can join this one", serviceData,
			serviceData)
	case s.givenToken != "":
		s.token = s.givenToken
	case s.token == "":
		s.token = node.NewToken()
	}
	user = cmp.Or(user, s.user, "lsnode")
	account, err := systemd.FindUser(user)
	if err != nil {
		return nil, err
	}
	given = append(given, systemd.Setting{Key: "token-file", Values: []string{serviceToken}})
	if _, ok := s.values["data-dir"]; !ok {
		given = append(given, systemd.Setting{Key: "data-dir", Values: []string{serviceData}})
	}
	if given, err = s.changedSettings(given); err != nil {
		return nil, err
	}
	next := systemd.File{Path: serviceConfig, Mode: 0o644}
	if next.Text, err = systemd.Edit(s.text, given); err != nil {
		return nil, err
	}
	token := systemd.File{Path: serviceToken, Text: s.token + "\n", Mode: 0o600, Owner: account, NoRestart: true}
	cfg, err := s.check(next, token)
	if err != nil {
		return nil, err
	}
	needs, err := prepareDirs(cfg.config, account)
	if err != nil {
		return nil, err
	}
	files, err := systemd.Apply([]systemd.File{
		token, next,
		{Path: serviceEnv, Text: strings.Join(systemd.Environment(s.environment, []string{"COMMAND=" + cfg.command}), "\n"),
			Mode: 0o600},
		{Path: serviceUser, Text: systemd.UserDropIn(account.Name, account.Group), Mode: 0o644},
		{Path: servicePaths, Text: systemd.Sandbox(needs), Mode: 0o644},
	})
	for _, one := range given {
		changed = append(changed, one.Key)
	}
	if len(changed) == 0 {
		changed = files
	}
	return changed, err
}

// changedSettings returns those of the given settings that differ from the configuration file. If the node
// is already a cluster member, two exceptions apply: "peers" and "bootstrap-expect" are ignored, because
// they only matter for joining, and "db" extends the existing list instead of replacing it.
func (s *service) changedSettings(given []systemd.Setting) (all []systemd.Setting, err error) {
	for _, one := range given {
		have := s.values[one.Key].values
		if s.member && (one.Key == "peers" || one.Key == "bootstrap-expect") {
			continue
		}
		if s.member && one.Key == "db" {
			if one.Values, err = mergeDatabases(s.replicatedDatabases(), one.Values); err != nil {
				return nil, err
			}
		}
		if !slices.Equal(have, one.Values) {
			all = append(all, one)
		}
	}
	return all, nil
}

// replicatedDatabases returns the "db" values of the configuration file. If setup has never run, the file
// may still list databases from the default file that the package installed. In that case, only databases
// that have state in the data directory are returned.
func (s *service) replicatedDatabases() []string {
	return slices.DeleteFunc(slices.Clone(s.values["db"].values), func(text string) bool {
		db, err := node.ParseDatabase(text)
		if err != nil || !s.fresh {
			return false
		}
		_, err = os.Stat(node.Config{DataDir: serviceData}.StateDir(db.Name))
		return err != nil
	})
}

// mergeDatabases returns the existing databases (have) followed by the requested ones (want) that are new.
// It fails if a name would get a different path. It never drops a database: that deliberately requires
// "lsnode unregister".
func mergeDatabases(have, want []string) ([]string, error) {
	all, paths := slices.Clone(have), map[string]string{}
	for _, text := range have {
		if db, err := node.ParseDatabase(text); err == nil {
			paths[db.Name] = filepath.Clean(db.Path)
		}
	}
	for _, text := range want {
		db, err := node.ParseDatabase(text)
		if err != nil {
			return nil, usageError{err}
		}
		switch path, ok := paths[db.Name]; {
		case !ok:
			all = append(all, text)
			paths[db.Name] = filepath.Clean(db.Path)
		case path != filepath.Clean(db.Path):
			return nil,
				fmt.Errorf("database %s is %s on this host, and %s was named: no file is moved here: name the one that there is, or call the other by another name",
					db.Name, path, db.Path)
		}
	}
	return all, nil
}

// check validates the new configuration, including that its proxy ports are free, before the running node
// is stopped.
func (s *service) check(next, token systemd.File) (c checkedFile, err error) {
	// Validation needs the token file. Writing it now is safe, because a running node does not read it.
	if err := token.Write(); err != nil {
		return c, err
	}
	next.Path += ".new"
	if err := next.Write(); err != nil {
		return c, err
	}
	defer os.Remove(next.Path)
	if c, err = s.app.checkFile(next.Path, s.environment); err != nil {
		return c, err
	}
	running := systemd.Active()
	for _, route := range c.config.Proxies {
		if running && slices.ContainsFunc(s.values["proxy"].values,
			func(one string) bool { return strings.HasPrefix(one, route.Listen+"=") }) {
			continue // The port is in use by the running node itself, which is no conflict.
		}
		listener, err := net.Listen("tcp", route.Listen)
		if errors.Is(err, syscall.EADDRINUSE) {
			return c,
				fmt.Errorf("listen on %s: another program of this host does (\"ss -ltnp\" shows which): stop it for good, or name another port with --port PORT=APP",
					route.Listen)
		}
		if err != nil {
			return c, fmt.Errorf("listen on %s: %w", route.Listen, err)
		}
		if err := listener.Close(); err != nil {
			return c, err
		}
	}
	return c, nil
}

// prepareDirs creates the database and archive directories of cfg for the service's user, and returns the
// access that the systemd sandbox must allow.
func prepareDirs(cfg node.Config, account systemd.User) (needs systemd.Needs, err error) {
	needs = systemd.Needs{Writes: []string{cfg.DataDir}, Program: cfg.Exec != ""}
	var dirs []string
	for _, db := range cfg.Databases {
		dirs = append(dirs, filepath.Dir(db.Path))
		err = errors.Join(err, account.CheckWritable(db.Path))
	}
	if cfg.DBDir != "" {
		dirs = append(dirs, cfg.DBDir)
	}
	for _, url := range cfg.Archives() {
		if at, err := open.Parse(url); err == nil && at.Scheme == "file" {
			dirs = append(dirs, at.Path)
		}
	}
	for _, dir := range dirs {
		err = errors.Join(err, account.EnsureDir(dir))
	}
	needs.Writes = append(needs.Writes, dirs...)
	return needs, err
}
