package daemon

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/optional/app/hook"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/config"
)

// openHooks creates the runner for the configured hooks.
func (n *Node) openHooks() (err error) {
	n.promoteFailed = make(chan struct{}, 1)
	h := n.cfg.Hooks
	n.hooks, err = hook.New(hook.Config{
		Commands: map[hook.Kind]string{hook.Promote: h.OnPromote, hook.Demote: h.OnDemote,
			hook.PrimaryChange: h.OnPrimaryChange},
		Timeout: h.Timeout, TimeLeft: n.handover.HookTimeLeft, Marker: filepath.Join(n.cfg.DataDir, "promoted"),
		DataDir: n.cfg.DataDir, Ended: n.hookEnded, Logger: n.log,
	}, n.hookEvent(hook.Demote, "", 0))
	return err
}

// hookEvent returns a hook event with the LSNODE_* environment variables set. The primary argument is the
// primary's node ID, or "" for none.
func (n *Node) hookEvent(kind hook.Kind, primary string, epoch uint64) hook.Event {
	role := cluster.RoleFollower
	if kind == hook.Promote || primary == n.cluster.Self() {
		role = cluster.RolePrimary
	}
	p := n.cluster.State().Nodes[primary]
	return hook.Event{Kind: kind, Epoch: epoch, Env: []string{
		"LSNODE_NODE=" + n.cfg.Name, "LSNODE_ROLE=" + string(role), "LSNODE_EPOCH=" + fmt.Sprint(epoch),
		"LSNODE_CLUSTER=" + n.cluster.ID(), "LSNODE_DATA_DIR=" + n.cfg.DataDir,
		"LSNODE_PRIMARY=" + p.Name, "LSNODE_PRIMARY_ADDRESS=" + p.Address, "LSNODE_PRIMARY_HTTP=" + p.HTTP,
	}}
}

// hookEnded records a hook's result, and releases the write requests that wait for a promote hook. Only that hook's
// success shows that an earlier failure is repaired.
func (n *Node) hookEnded(e hook.Event, err error) {
	if err != nil {
		n.hookFailed(e, err)
	}
	if e.Kind != hook.Promote {
		return
	}
	if err == nil {
		n.app.ClearFailedHook()
	}
	n.proxies.HookWait.End(e.Epoch)
}

// hookFailed emits an event for a failed hook. If that is the promote hook, it also applies Hooks.Failure.
func (n *Node) hookFailed(e hook.Event, err error) {
	n.shared.Events.Add(events.Event{Type: events.Hook, Change: events.ChangeFailed, Reason: err.Error()})
	if e.Kind != hook.Promote || n.cfg.Hooks.Failure == config.HookIgnore {
		return
	}
	n.app.ReportFailedHook(e.Epoch, err)
	if n.cfg.Hooks.Failure == config.HookStepDown {
		notify.Signal(n.promoteFailed)
	}
}

// startHooks runs hooks in the background. The returned function lets the queued hooks finish, within a time
// limit, and then stops the runner.
func (n *Node) startHooks() (end func()) { return background.Run(n.hooks.Run, n.stepDownOnHookFailure) }

// queuePromoteHook queues the promote hook once missing files are restored. An application that the hook restarted earlier
// would open a placeholder, and fail until its next restart.
func (n *Node) queuePromoteHook(ctx context.Context, epoch uint64) {
	n.proxies.HookWait.Begin(epoch)
	if n.promoteHookMayRun() || n.databases.Await(ctx, n.promoteHookMayRun) && ctx.Err() == nil {
		n.hooks.Enqueue(n.hookEvent(hook.Promote, n.cluster.Self(), epoch))
	}
}

// promoteHookMayRun reports whether no restore delays the promote hook. A failed restore or an absent volume delays it only
// if the node has no other database to serve.
func (n *Node) promoteHookMayRun() bool {
	if !n.databases.AwaitsRestore() {
		return true
	}
	serves, failed := false, false
	for _, d := range n.databases.All() {
		serves = serves || !d.AwaitsRestore()
		failed = failed || d.AwaitsRestore() && d.RestoreFailed()
	}
	return serves && failed
}

// queueDemoteHook queues the demote hook. The hook runner ignores it unless a promote hook preceded it.
func (n *Node) queueDemoteHook(epoch uint64) { n.hooks.Enqueue(n.hookEvent(hook.Demote, "", epoch)) }

// queuePrimaryChangeHook queues the primary-change hook.
func (n *Node) queuePrimaryChangeHook(id string, epoch uint64) {
	n.hooks.Enqueue(n.hookEvent(hook.PrimaryChange, id, epoch))
}
