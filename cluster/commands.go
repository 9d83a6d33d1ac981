package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// AddDatabase registers a database, at the leader, committed on return. With the
// epoch of this node's term it also begins the database from nothing in that
// term, if that has not begun it: its positions count from then on, and what
// earlier terms had of it, on nodes that did not answer when this one was
// promoted, is off the line. ErrStaleEpoch is wrapped if the term is over. With
// epoch zero it only registers.
func (c *Cluster) AddDatabase(ctx context.Context, name string, epoch uint64) error {
	return c.Ask(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, Epoch: epoch}})
}

// BeginDatabase is [Cluster.AddDatabase] in this node's term of a database whose file is called so on
// every node.
func (c *Cluster) BeginDatabase(ctx context.Context, name, file string, epoch uint64) error {
	return c.Ask(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, Epoch: epoch, File: file}})
}

// NameFile says how a database's file is called on every node, committed on return. It registers
// nothing. A leader of an earlier version forgets it.
func (c *Cluster) NameFile(ctx context.Context, name, file string) error {
	return c.Ask(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, File: file}})
}

// RemoveDatabase unregisters a database, at the leader, committed on return.
func (c *Cluster) RemoveDatabase(ctx context.Context, name string) error {
	return c.Ask(ctx, state.Command{RemoveDatabase: &state.RemoveDatabase{Name: name}})
}

// SetArchive keeps the coarse progress of archiving a database, committed on
// return.
func (c *Cluster) SetArchive(ctx context.Context, database string, progress json.RawMessage) error {
	return c.Ask(ctx, state.Command{Archive: &state.Archive{Database: database, Progress: progress}})
}

// RecordOpened adds to the record of a change of primary what came after it,
// committed on return.
func (c *Cluster) RecordOpened(ctx context.Context, o state.Opened) error {
	o.Opened, o.Wrote = state.Wall(o.Opened), state.Wall(o.Wrote)
	return c.Ask(ctx, state.Command{Opened: &o})
}

// RecordQuarantined adds commits of this node to the record of the change of
// primary that has left them behind, committed on return. It may be repeated.
func (c *Cluster) RecordQuarantined(ctx context.Context, q state.Quarantined) error {
	q.Node, q.Name, q.Found = c.Self(), c.Name(), state.Wall(q.Found)
	return c.Ask(ctx, state.Command{Quarantined: &q})
}

// BeginTask begins an attempt at a task in this node's term, committed on return.
// state.ErrTaskBusy is wrapped if another attempt or task is in its way. Where a member
// that answers runs an lsnode that doesn't know tasks it is refused: that one would stop.
func (c *Cluster) BeginTask(ctx context.Context, t state.Task) error {
	if err := c.AllKnow(ctx, methodTasks, "can't keep what has run once"); err != nil {
		return fmt.Errorf("begin task %s: %w", t.ID, err)
	}
	t.Node, t.Began = c.Self(), time.Now().UTC()
	return c.Ask(ctx, state.Command{BeginTask: &state.BeginTask{Task: t}})
}

// EndTask ends an attempt at a task, committed on return.
func (c *Cluster) EndTask(ctx context.Context, e state.EndTask) error {
	e.At = time.Now().UTC()
	return c.Ask(ctx, state.Command{EndTask: &e})
}

// NoteSent notes how far this node has sent changed rows in its term, committed and known here on return. The first
// time all members have to say that they know of that: one that doesn't would stop.
func (c *Cluster) NoteSent(ctx context.Context, sent state.Sent) error {
	if len(c.State().Sent) == 0 {
		if err := c.EachKnows(ctx, methodSent); err != nil {
			return fmt.Errorf("note how far changed rows were sent: %w", err)
		}
	}
	if err := c.Ask(ctx, state.Command{Sent: &sent}); err != nil {
		return err
	}
	if err := c.Await(ctx, func(s *state.State) bool { return s.Knows(sent) }); err != nil {
		return fmt.Errorf("wait until it is known here how far changed rows were sent: %w", err)
	}
	return nil
}
