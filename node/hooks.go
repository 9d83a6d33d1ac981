package node

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/events"
	"github.com/lsnode/lsnode/node/internal/app/hook"
	"github.com/lsnode/lsnode/walstream/nudge"
)

// stepDownWait bounds an attempt to hand over after a hook has failed.
const stepDownWait = 30 * time.Second

// openHooks prepares the commands that are configured.
func (n *Node) openHooks() (err error) {
	n.promoteFailed = make(chan struct{}, 1)
	h := n.cfg.Hooks
	n.hooks, err = hook.New(hook.Config{
		Commands: map[hook.Kind]string{hook.Promote: h.OnPromote, hook.Demote: h.OnDemote,
			hook.PrimaryChange: h.OnPrimaryChange},
		Timeout: h.Timeout, Left: n.stopLeft, Marker: filepath.Join(n.cfg.DataDir, "promoted"), Failed: n.hookFailed,
		Logger: n.log,
	}, n.hookEvent(hook.Demote, "", 0))
	return err
}

// hookEvent returns an event with all that a command may want to know. primary is
// an ID.
func (n *Node) hookEvent(kind hook.Kind, primary string, epoch uint64) hook.Event {
	role := cluster.RoleFollower
	if kind == hook.Promote || primary == n.cluster.Self() {
		role = cluster.RolePrimary
	}
	p := n.cluster.State().Nodes[primary]
	return hook.Event{Kind: kind, Env: []string{
		"LSNODE_NODE=" + n.cfg.Name, "LSNODE_ROLE=" + string(role), "LSNODE_EPOCH=" + fmt.Sprint(epoch),
		"LSNODE_CLUSTER=" + n.cluster.ID(), "LSNODE_DATA_DIR=" + n.cfg.DataDir,
		"LSNODE_PRIMARY=" + p.Name, "LSNODE_PRIMARY_ADDRESS=" + p.Address, "LSNODE_PRIMARY_HTTP=" + p.HTTP,
	}}
}

// hookFailed notes a command that has failed.
func (n *Node) hookFailed(kind hook.Kind, err error) {
	n.shared.Events.Add(events.Event{Type: events.Hook, Change: events.ChangeFailed, Reason: err.Error()})
	if kind == hook.Promote && n.cfg.Hooks.Failure == HookStepDown {
		nudge.Send(n.promoteFailed)
	}
}

// runHooks runs commands until the returned function is called, and then those
// that are still to be run.
func (n *Node) runHooks() (end func()) { return background(n.hooks.Run, n.heedHooks) }

// stepDownAgain is how long a node that handed over since its command for a promotion failed does not do
// so again: where it fails on every node they would pass the role round without an end.
const stepDownAgain = 10 * time.Minute

// heedHooks hands over when the command for a promotion has failed, until ctx ends.
func (n *Node) heedHooks(ctx context.Context) {
	var handed time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.promoteFailed:
		}
		if n.cluster.Role() != cluster.RolePrimary {
			continue
		}
		if since := time.Since(handed); since < stepDownAgain {
			n.log.Error("this node stays primary though its command for that has failed: it handed over for the same reason, and the others have handed back",
				"before", since.Round(time.Second))
			continue
		}
		handing, cancel := context.WithTimeout(ctx, stepDownWait)
		err := n.cluster.Switchover(handing, "")
		cancel()
		if err != nil {
			n.log.Error("this node stays primary though its command for that has failed: nobody can take over", "error", err)
		} else {
			handed = time.Now()
			n.log.Warn("handed over because the command for the promotion has failed")
		}
	}
}

// tellPromoted has the command for a promotion run.
func (n *Node) tellPromoted(epoch uint64) {
	n.hooks.Tell(n.hookEvent(hook.Promote, n.cluster.Self(), epoch))
}

// tellDemoted has the command for a demotion run, if there was a promotion.
func (n *Node) tellDemoted(epoch uint64) { n.hooks.Tell(n.hookEvent(hook.Demote, "", epoch)) }

// tellPrimary has the command for another primary run.
func (n *Node) tellPrimary(id string, epoch uint64) {
	n.hooks.Tell(n.hookEvent(hook.PrimaryChange, id, epoch))
}
