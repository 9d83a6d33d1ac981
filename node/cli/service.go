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

// Where a host that runs lsnode as a service has its files.
const (
	serviceData   = "/var/lib/lsnode"
	serviceConfig = "/etc/lsnode/lsnode.yml"
	serviceEnv    = "/etc/lsnode/environment"
	serviceToken  = "/etc/lsnode/cluster.token"
	serviceUser   = "/etc/systemd/system/lsnode.service.d/user.conf"
	servicePaths  = "/etc/systemd/system/lsnode.service.d/paths.conf"
)

// service is lsnode as this host runs it, or is to.
type service struct {
	app         *app
	text        string               // of its configuration
	values      map[string]fileValue // that this has
	environment []string             // NAME=VALUE
	user        string               // as which it runs; empty: not said
	fresh       bool                 // nobody has set it up
	member      bool                 // of a cluster
	token       string               // the cluster's, or the one to join it with; empty: none
	given       string               // the token that it was told now; empty: none
}

// openService looks at what is there.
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
		from = filepath.Join(serviceData, api.TokenFile) // newer, if it was changed since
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

// apply has the host run a node with these settings, and returns what is new.
func (s *service) apply(given []systemd.Setting, user string) (changed []string, err error) {
	switch {
	case s.given != "" && s.member && s.given != s.token:
		return nil, fmt.Errorf("its node belongs to a cluster with another token than the one given: "+
			"\"lsnode leave --data-dir %s\" takes it out of that; with an empty %s it can join this one", serviceData,
			serviceData)
	case s.given != "":
		s.token = s.given
	case s.token == "":
		s.token = node.NewToken()
	}
	user = cmp.Or(user, s.user, "lsnode")
	runs, err := systemd.FindUser(user)
	if err != nil {
		return nil, err
	}
	given = append(given, systemd.Setting{Key: "token-file", Values: []string{serviceToken}})
	if _, ok := s.values["data-dir"]; !ok {
		given = append(given, systemd.Setting{Key: "data-dir", Values: []string{serviceData}})
	}
	if given, err = s.differing(given); err != nil {
		return nil, err
	}
	next := systemd.File{Path: serviceConfig, Mode: 0o644}
	if next.Text, err = systemd.Edit(s.text, given); err != nil {
		return nil, err
	}
	token := systemd.File{Path: serviceToken, Text: s.token + "\n", Mode: 0o600, Owner: runs, NoRestart: true}
	cfg, err := s.check(next, token)
	if err != nil {
		return nil, err
	}
	needs, err := places(cfg.config, runs)
	if err != nil {
		return nil, err
	}
	files, err := systemd.Apply([]systemd.File{
		token, next,
		{Path: serviceEnv, Text: strings.Join(systemd.Environment(s.environment, []string{"COMMAND=" + cfg.command}), "\n"),
			Mode: 0o600},
		{Path: serviceUser, Text: systemd.UserDropIn(runs.Name, runs.Group), Mode: 0o644},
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

// differing returns the settings that the configuration doesn't have yet. What a member was told to
// join with is of no use any more.
func (s *service) differing(given []systemd.Setting) (all []systemd.Setting, err error) {
	for _, one := range given {
		have := s.values[one.Key].values
		if s.member && (one.Key == "peers" || one.Key == "bootstrap-expect") {
			continue
		}
		if s.member && one.Key == "db" {
			if one.Values, err = databases(s.replicated(), one.Values); err != nil {
				return nil, err
			}
		}
		if !slices.Equal(have, one.Values) {
			all = append(all, one)
		}
	}
	return all, nil
}

// replicated returns the databases of a member's configuration. In one that comes with the package, and
// was never set up, only those count that the node knows.
func (s *service) replicated() []string {
	return slices.DeleteFunc(slices.Clone(s.values["db"].values), func(text string) bool {
		db, err := node.ParseDatabase(text)
		if err != nil || !s.fresh {
			return false
		}
		_, err = os.Stat(node.Config{DataDir: serviceData}.StateDir(db.Name))
		return err != nil
	})
}

// databases returns those that a node has, and after them what is new of those that it is to have. To
// replicate one no more takes "lsnode unregister", on purpose.
func databases(have, want []string) ([]string, error) {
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

// check says what is wrong with the configuration before anything is stopped for it.
func (s *service) check(next, token systemd.File) (c checkedFile, err error) {
	if err := token.Write(); err != nil { // a node that runs doesn't look at it, and the configuration names it
		return c, err
	}
	next.Path += ".new"
	if err := next.Write(); err != nil {
		return c, err
	}
	defer os.Remove(next.Path) // it was only for this
	if c, err = s.app.checkFile(next.Path, s.environment); err != nil {
		return c, err
	}
	running := systemd.Active()
	for _, route := range c.config.Proxies {
		if running && slices.ContainsFunc(s.values["proxy"].values,
			func(one string) bool { return strings.HasPrefix(one, route.Listen+"=") }) {
			continue // the node has it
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

// places makes the folders that a configuration names, for the user as whom the node runs, and
// returns what it has to be allowed.
func places(cfg node.Config, runs systemd.User) (needs systemd.Needs, err error) {
	needs = systemd.Needs{Writes: []string{cfg.DataDir}, Program: cfg.Exec != ""}
	var folders []string
	for _, db := range cfg.Databases {
		folders = append(folders, filepath.Dir(db.Path))
		err = errors.Join(err, runs.CheckWritable(db.Path))
	}
	if cfg.DBDir != "" {
		folders = append(folders, cfg.DBDir)
	}
	for _, url := range cfg.Archives() {
		if at, err := open.Parse(url); err == nil && at.Scheme == "file" {
			folders = append(folders, at.Path)
		}
	}
	for _, dir := range folders {
		err = errors.Join(err, runs.EnsureDir(dir))
	}
	needs.Writes = append(needs.Writes, folders...)
	return needs, err
}
