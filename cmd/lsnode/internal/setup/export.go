//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// ExportTo writes a site file, and reports what a new host needs besides. The node may be stopped.
func (s *Service) ExportTo(ctx context.Context, path string) error {
	// The rename would replace a device or a link, such as /dev/stdout.
	if info, err := os.Lstat(path); path == "-" || (err == nil && !info.Mode().IsRegular()) {
		return fmt.Errorf("export to %s: not a regular file; pass a file's name, as in -o site.json", path)
	}
	source, err := s.exportSource()
	if err != nil {
		return fmt.Errorf("export the settings: %w", err)
	}
	site, err := source.describeSite(ctx)
	if err != nil {
		return fmt.Errorf("export the settings: %w", err)
	}
	data, err := json.MarshalIndent(site, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.WriteFile(path, append(data, '\n'), 0o600); err != nil {
		return fmt.Errorf("export to %s: %w", path, err)
	}
	_, err = fmt.Fprintf(s.cli.Out, "exported the settings of cluster %s to %s\n", site.Cluster, path)
	s.cli.Messagef("%s", source.exportNotice(site))
	return err
}

// checkSource returns an error unless this host has all the settings that a primary needs.
func (s *Service) checkSource() error {
	if !s.installed.member {
		return errors.New(`this host has not joined a cluster; wait with "lsnode setup --await", or export on a member`)
	}
	witness, err := identity.IsWitness(s.dataDir())
	if err != nil {
		return err
	}
	if witness || slices.ContainsFunc(traits.With(traits.NeverPrimary), s.installed.settings.enabled) {
		return errors.New("this host never becomes primary, so its settings may be incomplete; export on a host that can become primary")
	}
	if _, err := secure.ParseToken(s.installed.token); err != nil {
		return fmt.Errorf("read the token in %s: %w; export on another member", s.dataDir(), err)
	}
	return nil
}

// exportSource returns the service that a site file describes. During a deploy, that is the service from before the deploy.
func (s *Service) exportSource() (_ *Service, err error) {
	if err := s.checkSource(); err != nil || s.installed.previous == "" {
		return s, err
	}
	s.cli.Messagef("warning: a deploy is unfinished, so the file has the previous command and variables; export again after the deploy\n")
	before := *s
	before.installed.settings, err = s.cli.parseSettings(s.installed.previous, s.installed.previousEnv)
	return &before, err
}

// describeSite builds the site file, and warns of each part that is unknown.
func (s *Service) describeSite(ctx context.Context) (site siteFile, err error) {
	if pathExists(s.path(serviceBeforeExec)) {
		s.cli.Messagef("warning: setup has not seen the application's command work yet; check it with \"lsnode setup --await\"\n")
	}
	site = siteFile{Format: siteFormat, Cluster: s.installed.cluster, Exported: time.Now().UTC().Truncate(time.Second),
		Token: s.installed.token, Archive: s.exportedArchive(ctx), Source: s.describeSource()}
	if site.Settings, err = s.shared(); err != nil {
		return site, err
	}
	own := s.installed.settings
	omitted := slices.Concat(siteOmittedKeys, own.identityKeys())
	// The new host's setup checks these two lists, and it sees only those of the configuration file.
	edits := append(removals(omitted), listSetting("db", s.exportedDatabases()), listSetting("archive-identity", own.get("archive-identity")))
	site.Settings.Environment = s.cli.withoutSettings(site.Settings.Environment, append(omitted, "db", "archive-identity"))
	site.Settings.Config, err = systemd.Edit(site.Settings.Config, edits)
	return site, err
}

// listSetting returns the edit that sets a list, or removes it if it is empty.
func listSetting(key string, values []string) systemd.Setting {
	return systemd.Setting{Key: key, Values: values, List: true, Remove: len(values) == 0}
}

// exportedArchive returns this host's own archive, or else the cluster's.
func (s *Service) exportedArchive(ctx context.Context) siteArchive {
	stored, err := declared.StoredArchive(s.dataDir())
	if err != nil {
		s.cli.Messagef("warning: the cluster's archive and its recipients are unknown: %v; export on another member\n", err)
	}
	a := siteArchive{URLs: destinations(s.installed.settings.get("archive")), Recipients: s.installed.settings.get("archive-recipient")}
	if len(a.URLs) == 0 {
		a.URLs = stored.URLs
	}
	if len(a.Recipients) == 0 {
		a.Recipients = stored.Recipients
	}
	if len(a.URLs) == 0 {
		s.cli.Messagef("warning: this host knows of no archive, and a recovery needs one; export again after you add --archive\n")
		return a
	}
	st, err := localStatus(ctx, s.dataDir())
	switch own := s.installed.settings.get("archive-votes"); {
	case err == nil && st.Primary != "" && st.Archive.State != api.ArchiveOff: // a node that is starting may not know the vote yet
		a.Votes = new(st.Archive.Vote != nil && st.Archive.Vote.State != api.VotePossible)
	case len(own) > 0:
		a.Votes = new(isTrue(own))
	default:
		s.cli.Messagef("warning: whether the archive votes is unknown, because the node does not report it; " +
			"if it does, export on a running member, or add --archive-votes in a recovery\n")
	}
	if err != nil {
		s.cli.Messagef("warning: the node does not respond, so the file lacks any change to the token, the archive or the databases " +
			"since it stopped\n")
	}
	return a
}

// localStatus returns the status of the node in dataDir.
func localStatus(ctx context.Context, dataDir string) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, peerProbeTimeout)
	defer cancel()
	client, err := api.LocalClient(dataDir)
	if err != nil {
		return api.Status{}, err
	}
	return client.Status(ctx)
}

// exportedDatabases returns the configured databases, followed by those of "lsnode register". Without a path, a new host
// would store the latter in its data directory, and the application would start with an empty file.
func (s *Service) exportedDatabases() []string {
	all := s.installed.settings.get("db")
	paths, err := catalog.StoredPaths(s.dataDir())
	if err != nil {
		s.cli.Messagef("warning: the paths of registered databases are unknown: %v; export on another member\n", err)
	}
	for _, text := range all {
		if db, err := config.ParseDatabase(text); err == nil {
			maps.DeleteFunc(paths, func(name, path string) bool { return name == db.Name || path == db.Path })
		}
	}
	var unplaced []string
	for _, name := range slices.Sorted(maps.Keys(paths)) {
		switch path := paths[name]; {
		case isInside(path, s.installed.settings.value("db-dir")):
		case isInside(path, s.dataDir()):
			unplaced = append(unplaced, name)
		default:
			all = append(all, name+"="+path)
		}
	}
	if len(unplaced) > 0 {
		s.cli.Messagef("warning: the application's path is unknown for these databases, which this host stores in its data directory: %s; "+
			"export on the host that has registered them, or pass --db on the new host\n", strings.Join(unplaced, ", "))
	}
	return all
}

// isInside reports whether path is in the tree of dir, which may be empty.
func isInside(path, dir string) bool {
	relative, err := filepath.Rel(dir, path)
	return dir != "" && err == nil && filepath.IsLocal(relative)
}

// exportNotice says how to treat a site file, and what it lacks.
func (s *Service) exportNotice(site siteFile) string {
	text := "The file is secret: it has the cluster's token and the service's credentials. Store a copy away from the hosts.\n" +
		"It is not for staging, because a host with these settings acts as production.\n"
	own := ""
	for _, key := range append(s.installed.settings.identityKeys(), "priority") {
		if value := s.installed.settings.value(key); value != "" && value != s.path(DataDir) {
			own += asFlags(key, value)
		}
	}
	if own != "" {
		text += "It omits this host's own settings:" + own + "\n"
	}
	user := cmp.Or(s.installed.user, packageUser)
	text += "Copy or install these separately on each new host:\n"
	for _, f := range s.keyFiles(s.installed.settings, site.Archive.URLs) {
		text += fmt.Sprintf("  %s (--%s)\n", f.path, f.flag)
	}
	for _, path := range s.ambientCredentials(systemd.User{Name: user}.Home(), site.Archive.URLs) {
		text += "  " + path + " (access to the archive)\n"
	}
	if dir := s.installed.settings.value("db-dir"); dir != "" {
		text += "  " + dir + " (--db-dir), as an empty directory\n"
	}
	for _, name := range site.Source.DropIns {
		text += "  " + filepath.Join(serviceDropIns, name) + "\n"
	}
	return text + "  the user " + user + ", the application with its keys and uploads, hook scripts, the web server and scheduled jobs\n"
}
