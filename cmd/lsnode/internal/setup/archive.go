//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/litestream03"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/archive/store/storeurl"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/replication"
	declared "github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/walstream"
)

// inheritedArchive returns the cluster's archive if a node with cfg inherits it and can become primary.
func (v view) inheritedArchive(ctx context.Context, cfg node.Config) (archive declared.Archive) {
	if cfg.Archive != "" || cfg.NoArchive || cfg.Witness || cfg.Nonvoter || cfg.Ephemeral || cfg.NoPromote {
		return archive
	}
	if v.installed.member {
		archive, _ = declared.StoredArchive(cfg.DataDir)              // the node reports and replaces an unreadable file
		if slices.Equal(archive.URLs, v.settings.stored("archive")) { // this host is withdrawing that archive
			return declared.Archive{}
		}
		return archive
	}
	archive, known := declared.QueryArchive(ctx, v.token, cfg.Peers)
	if !known && len(cfg.Peers) > 0 && cfg.Expect == 0 {
		v.cli.Messagef("warning: no peer reports the cluster's archive, so this host's access to it is not checked; " +
			"run \"lsnode health --cluster\" once the host has joined\n")
	}
	return archive
}

// affectsArchive reports whether a plan may change this host's access to the archive. Only then is that access tested,
// because an outage of the store must not block a routine deploy.
func (v view) affectsArchive(p servicePlan) bool {
	return !v.installed.member || v.installed.fresh || slices.ContainsFunc(p.changed, func(key string) bool {
		if key == "environment" { // the host's own URL can contain any variable
			return !p.applicationEnv && (p.config.Archive != "" || v.changesVariable(storeurl.ReadsVariable))
		}
		return key == "user" || traits.Has(key, traits.ArchiveAccess)
	})
}

// checkArchives tests access to the host's own or inherited archive. For a node that is not a member yet, it also checks
// that the token fits the archive. If the node may bootstrap a cluster, origin tells whether it finds a backup.
func (v view) checkArchives(ctx context.Context, p servicePlan) (origin string, _ error) {
	if v.site != nil && len(p.config.Peers) == 0 {
		return v.checkRecovery(ctx, p)
	}
	if !v.affectsArchive(p) {
		return "", nil
	}
	if err := v.checkInherited(ctx, p); err != nil {
		return "", fmt.Errorf("%w\nAs primary, this host could not continue the cluster's backups to %s. "+
			"To set it up as a host that never becomes primary, pass --no-promote", err, strings.Join(p.inherited.URLs, ", "))
	}
	cfg, token := p.config, v.token
	if v.installed.member || cfg.Adopt {
		token = ""
	}
	var (
		archived   []string
		litestream string
	)
	for _, url := range cfg.Archives() {
		found, err := v.probeAs(ctx, p.account, url, token)
		if err != nil {
			return "", err
		}
		archived, litestream = append(archived, found.Names...), cmp.Or(litestream, found.Litestream05)
	}
	if isMember(cfg) || cfg.Archive == "" {
		return "", nil
	}
	if running, _ := replication.PeerClusters(ctx, v.token, cfg.Peers); len(running) > 0 {
		return "", nil
	}
	// Among hosts that bootstrap together, another one may have the database file.
	if litestream != "" && len(archived) == 0 && len(cfg.Peers) == 0 && !mayHaveDatabaseFile(cfg) {
		return "", errors.New(litestream)
	}
	origin = describeOrigin(cfg, archived, !v.tokenNew || cfg.Adopt)
	if len(archived) > 0 && mayRecover(cfg) {
		restored, ages := v.readBackups(ctx, p, archived)
		origin += ages + restored.warnOfMisplaced(cfg)
	}
	return origin, nil
}

// mayHaveDatabaseFile reports whether a configured database exists, or --db-dir has any entry. The node decides precisely.
func mayHaveDatabaseFile(cfg node.Config) bool {
	entries, _ := os.ReadDir(cfg.DBDir) // a missing directory has none
	return len(entries) > 0 || slices.ContainsFunc(cfg.Databases, func(db node.Database) bool {
		info, err := os.Stat(db.Path)
		return err == nil && info.Size() > 0
	})
}

// describeOrigin returns lines that tell whether a host that finds no running cluster waits, restores or starts afresh.
func describeOrigin(cfg node.Config, archived []string, maybeRecovery bool) string {
	urls := strings.Join(cfg.Archives(), ", ")
	switch {
	case len(cfg.Peers) > 0 && cfg.Expect == 0: // the peers may remain from an earlier setup
		return fmt.Sprintf("warning: no peer responds as a member, so this host waits for %s and restores nothing. If the whole "+
			"cluster is lost, remove \"peers\" from %s, and repeat the setup without --peers\n", strings.Join(cfg.Peers, ", "), ConfigFile)
	case len(archived) == 0 && maybeRecovery:
		return fmt.Sprintf("warning: NO BACKUP FOUND in %s; starting a new cluster. If this is a recovery, run \"systemctl stop lsnode\", "+
			"stop the application, move %s away, and repeat the setup with the correct --archive and --replace\n", urls, cfg.DataDir)
	case len(archived) == 0:
		return fmt.Sprintf("starting a new cluster; %s has no backups yet\n", urls)
	case cfg.OrJoin:
		return fmt.Sprintf("joining the cluster of %s, or restoring its backups if it is not running\n", urls)
	}
	text := fmt.Sprintf("restoring the backups in %s\n", urls)
	for _, db := range cfg.Databases {
		if !slices.Contains(archived, db.Name) {
			text += fmt.Sprintf("warning: NO BACKUP FOUND of database %s; \"lsnode archive list\" shows the archived names\n", db.Name)
		}
	}
	return text
}

// checkInherited returns an error if the service could not write to the archive that it inherits.
func (v view) checkInherited(ctx context.Context, p servicePlan) error {
	if len(p.inherited.Recipients) > 0 {
		if _, err := archiving.InheritedKeys(p.inherited, p.config.ArchiveIdentities); err != nil {
			return err
		}
	}
	var errs []error
	for _, dir := range archiveDirs(p.inherited.URLs) {
		if !pathExists(filepath.Join(dir, layout.ClusterKey)) {
			return fmt.Errorf("%s holds no archive on this host; mount the same storage there on every host", dir)
		}
		errs = append(errs, p.account.CheckDir(dir))
	}
	for _, url := range p.inherited.URLs {
		_, err := v.probeAs(ctx, p.account, url, "")
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// probeAs calls ProbeArchive. For a remote archive, it does so in a child process with the service's user and
// environment, because those determine the credentials.
func (v view) probeAs(ctx context.Context, account systemd.User, url, token string) (found Probe, _ error) {
	if dirs := archiveDirs([]string{url}); len(dirs) > 0 {
		if !pathExists(dirs[0]) { // setup creates it
			return found, nil
		}
		// A network file system can deny root what it allows the service's user, as NFS does by default.
		if found, err := ProbeArchive(ctx, url, token); !errors.Is(err, store.ErrDenied) {
			return found, err
		}
	}
	err := v.runAs(ctx, account, token, []string{"--probe-archive=" + url}, &found)
	return found, err
}

// runAs runs "lsnode setup" with the service's user and environment, and decodes its JSON output into result.
func (v view) runAs(ctx context.Context, account systemd.User, token string, args []string, result any) error {
	// /proc/self/exe works even if the user cannot access the binary's directory.
	cmd := account.Command(ctx, "/proc/self/exe", append([]string{"setup"}, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + account.Home(), "USER=" + account.Name,
		v.cli.EnvName("token") + "=" + token}
	for _, variable := range v.settings.variables {
		if !strings.HasPrefix(variable, v.cli.EnvName("")) {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	var message strings.Builder
	cmd.Stderr = &message
	out, err := account.Output(cmd)
	if err != nil {
		return errors.New(cmp.Or(strings.TrimPrefix(strings.TrimSpace(message.String()), "lsnode: "), err.Error()))
	}
	return json.Unmarshal(out, result)
}

// checkOwner returns an error if an archive holds the backups of a cluster with another token. It does nothing if token
// is empty. The node reports all other obstacles.
func checkOwner(ctx context.Context, url, token string) error {
	key, err := archiving.KeyOf(token)
	if err != nil {
		return nil
	}
	_, err = archiving.FindOwnership(ctx, archiving.OwnershipOptions{URLs: []string{url}, Key: key,
		Open:   func(ctx context.Context, url string) (store.Store, error) { return open.Open(ctx, url, open.Options{}) },
		Gone:   func(context.Context, owner.Owner) bool { return true },
		Logger: slog.New(slog.DiscardHandler)})
	if foreign, ok := errors.AsType[*owner.ForeignError](err); ok {
		return fmt.Errorf("archive %s belongs to cluster %s, whose token this host does not have; to recover that cluster, "+
			"pass its token with --token, or --adopt-archive if the token is lost; otherwise choose another archive",
			foreign.URL, foreign.Cluster)
	}
	return nil
}

// Probe is the result of [ProbeArchive].
type Probe struct {
	Names []string // of the archived databases
	// Litestream05 is the refusal for a new cluster without a database file, or "" if the archive suits that cluster.
	Litestream05 string
}

// ProbeArchive tests access to an archive with this process's credentials, and then calls checkOwner.
func ProbeArchive(ctx context.Context, url, token string) (found Probe, _ error) {
	ctx, cancel := context.WithTimeout(ctx, archiveProbeTimeout)
	defer cancel()
	st, err := open.Open(ctx, url, open.Options{Attempts: 2})
	if err != nil {
		return found, err
	}
	if !st.Directory() { // a write would create the directory even if its disk is not mounted
		err = store.Check(ctx, st)
	}
	if err == nil {
		found.Names, err = archivedNames(ctx, st)
	}
	if wrong, ok := errors.AsType[*store.RegionError](err); ok {
		return found, wrong
	}
	if err == nil && len(found.Names) == 0 && token != "" { // members and --adopt-archive pass no token
		err = litestream03.CheckNewArchive(ctx, st)
	}
	if err == nil && len(found.Names) == 0 {
		if refusal := archiving.CheckLitestream05(ctx, st); errors.Is(refusal, archiving.ErrLitestream05) { // the node repeats a failed check
			found.Litestream05 = refusal.Error()
		}
	}
	switch {
	case err == nil:
		return found, checkOwner(ctx, url, token)
	case errors.Is(err, store.ErrDenied):
		return found, fmt.Errorf("the archive rejected the credentials; pass valid ones with --env FILE: %w", err)
	case ctx.Err() != nil:
		return found, fmt.Errorf("archive %s did not respond within %s; check its URL, the credentials and the firewall", st.URL(),
			archiveProbeTimeout)
	}
	return found, fmt.Errorf("cannot use the archive; check its URL: %w", err)
}

// archivedNames returns the names of an archive's databases.
func archivedNames(ctx context.Context, st store.Store) (names []string, _ error) {
	claimed := false
	for o, err := range st.List(ctx, "", "", true) {
		if err != nil {
			return nil, err
		}
		if name, folder := strings.CutSuffix(o.Key, "/"); folder && walstream.ValidName(name) {
			names = append(names, name)
		}
		claimed = claimed || o.Key == layout.ClusterKey
	}
	if claimed { // looking into the folders would take a request for each tenant
		return names, nil
	}
	return restore.Databases(ctx, st) // the folders may be unrelated, as above a mistyped prefix
}
