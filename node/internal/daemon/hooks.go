package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/optional/app/hook"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/handover"
)

// hookQueue runs the configured hooks in order, and reacts to their failures.
type hookQueue struct {
	cfg       *Config
	log       *slog.Logger
	cluster   *cluster.Cluster
	databases *catalog.Set
	app       *app.Supervisor
	proxies   *app.Proxies
	shared    *dbfile.Shared
	handover  *handover.Coordinator
	others    *replication.Peers
	gateFacts func() autohandover.Facts

	runner        *hook.Runner  // nil if no hooks are configured
	promoteFailed chan struct{} // signaled when the promote hook has failed
}

// open creates the runner for the configured hooks.
func (q *hookQueue) open() (err error) {
	q.promoteFailed = make(chan struct{}, 1)
	h := q.cfg.Hooks
	q.runner, err = hook.New(hook.Config{
		Commands: map[hook.Kind]string{hook.Promote: h.OnPromote, hook.Demote: h.OnDemote,
			hook.PrimaryChange: h.OnPrimaryChange},
		Timeout: h.Timeout, TimeLeft: q.handover.HookTimeLeft, Marker: filepath.Join(q.cfg.DataDir, "promoted"),
		DataDir: q.cfg.DataDir, Ended: q.ended, Logger: q.log,
	}, q.event(hook.Demote, "", 0))
	return err
}

// event returns a hook event with the LSNODE_* environment variables set. The primary argument is the
// primary's node ID, or "" for none.
func (q *hookQueue) event(kind hook.Kind, primary string, epoch uint64) hook.Event {
	role := cluster.RoleFollower
	if kind == hook.Promote || primary == q.cluster.Self() {
		role = cluster.RolePrimary
	}
	p := q.cluster.State().Nodes[primary]
	return hook.Event{Kind: kind, Epoch: epoch, Env: []string{
		"LSNODE_NODE=" + q.cfg.Name, "LSNODE_ROLE=" + string(role), "LSNODE_EPOCH=" + fmt.Sprint(epoch),
		"LSNODE_CLUSTER=" + q.cluster.ID(), "LSNODE_DATA_DIR=" + q.cfg.DataDir,
		"LSNODE_PRIMARY=" + p.Name, "LSNODE_PRIMARY_ADDRESS=" + p.Address, "LSNODE_PRIMARY_HTTP=" + p.HTTP,
	}}
}

// ended records a hook's result, and releases the write requests that wait for a promote hook. Only that hook's
// success shows that an earlier failure is repaired.
func (q *hookQueue) ended(e hook.Event, err error) {
	if err != nil {
		q.failed(e, err)
	}
	if e.Kind != hook.Promote {
		return
	}
	if err == nil {
		q.app.ClearFailedHook()
	}
	q.proxies.HookWait.End(e.Epoch)
}

// failed emits an event for a failed hook. If that is the promote hook, it also applies Hooks.Failure.
func (q *hookQueue) failed(e hook.Event, err error) {
	q.shared.Events.Add(events.Event{Type: events.Hook, Change: events.ChangeFailed, Reason: err.Error()})
	if e.Kind != hook.Promote || q.cfg.Hooks.Failure == config.HookIgnore {
		return
	}
	q.app.ReportFailedHook(e.Epoch, err)
	if q.cfg.Hooks.Failure == config.HookStepDown {
		notify.Signal(q.promoteFailed)
	}
}

// start runs hooks in the background. The returned function lets the queued hooks finish, within a time
// limit, and then stops the runner.
func (q *hookQueue) start() (end func()) {
	return background.Run(q.runner.Run, q.stepDownOnHookFailure)
}

// queuePromote queues the promote hook once missing files are restored. An application that the hook restarted earlier
// would open a placeholder, and fail until its next restart.
func (q *hookQueue) queuePromote(ctx context.Context, epoch uint64) {
	q.proxies.HookWait.Begin(epoch)
	if q.promoteHookMayRun() || q.databases.Await(ctx, q.promoteHookMayRun) && ctx.Err() == nil {
		q.runner.Enqueue(q.event(hook.Promote, q.cluster.Self(), epoch))
	}
}

// promoteHookMayRun reports whether no restore delays the promote hook. A failed restore or an absent volume delays it only
// if the node has no other database to serve.
func (q *hookQueue) promoteHookMayRun() bool {
	if !q.databases.AwaitsRestore() {
		return true
	}
	serves, failed := false, false
	for _, d := range q.databases.All() {
		serves = serves || !d.AwaitsRestore()
		failed = failed || d.AwaitsRestore() && d.RestoreFailed()
	}
	return serves && failed
}

// queueDemote queues the demote hook. The hook runner ignores it unless a promote hook preceded it.
func (q *hookQueue) queueDemote(epoch uint64) { q.runner.Enqueue(q.event(hook.Demote, "", epoch)) }

// queuePrimaryChange queues the primary-change hook.
func (q *hookQueue) queuePrimaryChange(id string, epoch uint64) {
	q.runner.Enqueue(q.event(hook.PrimaryChange, id, epoch))
}
