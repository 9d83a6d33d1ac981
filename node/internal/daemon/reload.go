package daemon

import (
	"context"
	"errors"
	"reflect"
	"slices"

	"github.com/lsnode/lsnode/node/config"
)

// reloadLoop applies each configuration received on Config.Reload until ctx is done.
func (n *Node) reloadLoop(ctx context.Context) error {
	for {
		select {
		case next := <-n.cfg.Reload:
			n.reload(next)
		case <-ctx.Done():
			return nil
		}
	}
}

// reload applies those settings of the given configuration that can change at run time. If the configuration
// fails validation, reload logs the error and keeps the current settings.
func (n *Node) reload(next Config) {
	next.Embedded = n.cfg.Embedded // only Start sets it, and defaults depend on it
	next, err := next.WithDefaults()
	if err == nil {
		next, err = next.SettleWitness()
	}
	if err == nil {
		err = errors.Join(next.Validate(), next.CheckFolders())
	}
	if err == nil {
		err = n.http.reload(next)
	}
	if err != nil {
		n.log.Error("the new configuration is invalid; keeping the current one", "error", err)
		return
	}
	if err := n.proxies.ReloadCertificate(); err != nil {
		n.log.Error("cannot reload the HTTPS certificate; keeping the current one", "error", err)
	}
	added, moved, gone, err := n.registry.Declare(next.Databases)
	if err != nil {
		n.log.Error("some databases were not added; a file can belong to only one database", "error", err)
	}
	n.databases.RememberPaths()
	for _, name := range moved {
		n.log.Warn("cannot change a database's path while the node runs; stop the node, move the files, and start it again",
			"database", name)
	}
	for _, name := range gone {
		n.log.Warn("a database was removed from the configuration but is still replicated; "+
			"run lsnode unregister to stop replicating it", "database", name)
	}
	archive := !reflect.DeepEqual(n.archives().ConfiguredPolicy(), next.ArchivePolicy)
	if archive {
		n.archive.SetPolicy(next.ArchivePolicy)
	}
	n.feeds.SetReceivers(next.ChangesTo)
	n.publishSettings()
	for _, name := range config.NeedRestart(n.cfg, next) {
		if n.cfg.HasApplication() && n.cfg.CanRestartApp(next) && slices.Contains(config.ApplicationSettings, name) {
			n.log.Info("a setting of the application differs from the node's start; lsnode restart-app applies it", "setting", name)
			continue
		}
		n.log.Warn("a setting cannot change while the node runs; it takes effect at the next start", "setting", name)
	}
	n.log.Info("reloaded the configuration", "databases_added", added, "archive_policy_changed", archive)
}

// publishSettings passes the settings that are now in effect to the comparison among the nodes.
func (n *Node) publishSettings() {
	running := n.cfg
	n.copyReloaded(&running)
	release, withoutTool := n.app.Release()
	n.settings.Publish(running, release, withoutTool)
}

// copyReloaded copies the settings that can change at run time into cfg. A node that rejoins its cluster is
// rebuilt from cfg, and would otherwise revert to its startup settings.
func (n *Node) copyReloaded(cfg *Config) {
	n.app.CopySettings(cfg)
	cfg.ChangesTo = n.feeds.Receivers()
	cfg.ArchivePolicy, cfg.Databases = n.archives().ConfiguredPolicy(), n.registry.Configured()
	files := n.http.currentTokenFiles()
	cfg.HTTPAdminTokenFile, cfg.HTTPReadTokenFile, cfg.HTTPSQLTokenFile = files.Admin, files.Read, files.SQL
}
