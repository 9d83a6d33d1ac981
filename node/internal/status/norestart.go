package status

import (
	"slices"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// noRestartNotice returns a notice if --archive-failover can promote this node while its application stays read-only. A brief
// outage of the store would then stop all writes. The status lacks the flags, so package notices cannot derive this notice.
func noRestartNotice(st api.Status, c *config.Config) []api.Finding {
	if c == nil || c.ArchiveFailover == 0 || st.Archive.State == api.ArchiveOff || recoversAtPromotion(c) {
		return nil
	}
	promotable := slices.DeleteFunc(slices.Clone(st.Nodes), func(n api.Node) bool { return n.NoPromote || n.ReadReplica })
	if len(promotable) < 2 || !slices.ContainsFunc(promotable, func(n api.Node) bool { return n.Name == st.Node }) {
		return nil
	}
	remedy := "set --on-promote to a command that restarts the application"
	if c.Exec != "" {
		remedy = "set --exec-restart promote"
	}
	// An empty --on-promote would clear the notice too, but a host with that hook passes even if its application is down.
	return []api.Finding{{Kind: health.KindApplication, Node: st.Node, Code: health.CodeNoRestart,
		Message: "--archive-failover can move the primary to " + st.Node +
			", but nothing restarts the application there, so its open connections would stay read-only",
		Remedy: remedy + "; if it needs no restart, set --on-primary-change true"}}
}

// recoversAtPromotion reports whether a node's flags may give its application writable connections after a promotion.
func recoversAtPromotion(c *config.Config) bool {
	hooked := c.Hooks.OnPromote != "" || c.Hooks.OnPrimaryChange != ""
	perTerm := c.ExecOn == config.ExecPrimary || c.ExecRestart == config.RestartPromote || c.ExecRestart == config.RestartAuto
	restarted := c.Exec != "" && perTerm
	return hooked || restarted || c.Extension || c.Embedded
}
