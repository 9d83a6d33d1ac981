package node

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

// reload applies the settings in next that can change at run time. An invalid configuration changes
// nothing.
func (n *Node) reload(next Config) {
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
		n.log.Error("the new configuration can't work: this node goes on with the one that it has", "error", err)
		return
	}
	added, moved, gone, err := n.registry.Declare(next.Databases)
	if err != nil {
		n.log.Error("some databases are not taken: each file can be one", "error", err)
	}
	for _, name := range moved {
		n.log.Warn("a database can't move while its node runs: stop the node, move the files, and start it again",
			"database", name)
	}
	for _, name := range gone {
		n.log.Warn("a database is named no more and is replicated further: what the cluster has it keeps", "database", name)
	}
	archive := !reflect.DeepEqual(n.archives.Policy(), next.ArchivePolicy)
	if archive {
		n.archives.SetPolicy(next.ArchivePolicy)
	}
	n.feeds.SetReceivers(next.ChangesTo)
	for _, name := range config.NeedRestart(n.cfg, next) {
		if n.cfg.Exec != "" && next.Exec != "" && slices.Contains(config.ApplicationSettings, name) {
			n.log.Info("a setting of the application differs from the node's start; lsnode restart-app applies it", "setting", name)
			continue
		}
		n.log.Warn("a setting can't change while the node runs: it takes effect at the next start", "setting", name)
	}
	n.log.Info("read the configuration again", "databases_added", added, "archive_policy_changed", archive)
}

// copyReloaded copies the current values of the reloadable settings into cfg, so that they still apply if
// the node is dropped from the cluster and joins again.
func (n *Node) copyReloaded(cfg *Config) {
	n.app.CopySettings(cfg)
	cfg.ChangesTo = n.feeds.Receivers()
	cfg.ArchivePolicy, cfg.Databases = n.archives.Policy(), n.registry.Configured()
	files := n.http.currentTokenFiles()
	cfg.HTTPAdminTokenFile, cfg.HTTPReadTokenFile, cfg.HTTPSQLTokenFile = files.Admin, files.Read, files.SQL
}
