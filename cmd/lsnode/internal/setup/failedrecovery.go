//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
)

// adoptionNotice follows the error of a recovery with --adopt-archive.
const adoptionNotice = `Because of --adopt-archive, this host may already have taken the archive. The previous cluster then cannot ` +
	`write to it; if it still runs, see "Take an archive back" in docs/reference/recovery.md.`

// endFailedRecovery is called after a failed wait, and returns that wait's error with what it has done.
//
// systemd restarts a node whose recovery has failed, for example because another host has just recovered the cluster. That
// node would take the archive when the other host next restarts, so endFailedRecovery disables the service. With or-join,
// the operator has asked for such a takeover. In all doubtful cases, it only warns.
func (s *Service) endFailedRecovery(ctx context.Context, cfg node.Config, failure error) (err error) {
	if !mayRecover(cfg) || !systemd.Active() || isMember(cfg) {
		return failure
	}
	_, exiting := errors.AsType[exitingError](failure)
	disable := exiting && !cfg.OrJoin && s.hasBackups(ctx, cfg)
	if isMember(cfg) { // the last attempt has succeeded meanwhile
		return failure
	}
	consequence := "take the archive later"
	if cfg.Adopt { // an adoption takes the archive before it restores the first database
		consequence = "try again"
		failure = fmt.Errorf("%w\n%s", failure, adoptionNotice)
	}
	if disable {
		if err = systemd.Disable(); err == nil {
			return fmt.Errorf("%w\nSetup has disabled the service, so that it does not %s. "+
				"Repeating the setup with its flags enables it again", failure, consequence)
		}
	}
	if len(cfg.Peers) == 0 || disable {
		s.cli.Messagef("warning: the service keeps trying to start a cluster from the archive; " +
			"if this host should not, run \"systemctl disable --now lsnode\"\n")
	}
	return errors.Join(failure, err)
}

// isMember reports whether the node with cfg belongs to a cluster now.
func isMember(cfg node.Config) bool {
	cluster, _ := identity.ClusterOf(cfg.DataDir) // the node reports an unreadable data directory
	return cluster != ""
}

// mayRecover reports whether a node without a cluster would bootstrap one from its archive, instead of only joining.
func mayRecover(cfg node.Config) bool {
	return cfg.Archive != "" && (len(cfg.Peers) == 0 || cfg.Expect > 0)
}

// hasBackups reports whether a destination of the installed node is known to have a database.
func (s *Service) hasBackups(ctx context.Context, cfg node.Config) bool {
	v, err := s.resolve(inputs{installed: s.installed})
	if err != nil {
		return false
	}
	account, err := v.findAccount()
	if err != nil {
		return false
	}
	for _, url := range cfg.Archives() {
		if found, _ := v.probeAs(ctx, account, url, ""); len(found.Names) > 0 { // the node's error explains a failure
			return true
		}
	}
	return false
}
