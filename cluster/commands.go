package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// AddDatabase registers a database through the Raft leader. The change is committed on return.
//
// If epoch is zero, AddDatabase only registers the name. Otherwise epoch must be that of this node's term as
// primary, and the error wraps ErrStaleEpoch if a later term has started.
//
// With a nonzero epoch, AddDatabase also starts the database empty in that term, unless the term already has a
// start position for it. Commits to the database from earlier terms then count as diverged. A node that was
// down when the term started may hold such commits.
func (c *Cluster) AddDatabase(ctx context.Context, name string, epoch uint64) error {
	return c.Propose(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, Epoch: epoch}})
}

// BeginDatabase registers a database like [Cluster.AddDatabase], and also records the file name that the
// database has on every node. The epoch must be that of this node's term as primary.
func (c *Cluster) BeginDatabase(ctx context.Context, name, file string, epoch uint64) error {
	return c.Propose(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, Epoch: epoch, File: file}})
}

// NameFile records the file name that a database has on every node, without registering the database. The
// change is committed on return. A leader that runs an older version discards the file name and registers the
// database instead.
func (c *Cluster) NameFile(ctx context.Context, name, file string) error {
	return c.Propose(ctx, state.Command{AddDatabase: &state.AddDatabase{Name: name, File: file}})
}

// RemoveDatabase unregisters a database through the leader. The change is committed on return.
func (c *Cluster) RemoveDatabase(ctx context.Context, name string) error {
	return c.Propose(ctx, state.Command{RemoveDatabase: &state.RemoveDatabase{Name: name}})
}

// SetArchive records a database's approximate archiving progress. The change is committed on return.
func (c *Cluster) SetArchive(ctx context.Context, database string, progress json.RawMessage) error {
	return c.Propose(ctx, state.Command{Archive: &state.Archive{Database: database, Progress: progress}})
}

// RecordOpened adds two times to a failover record: when the new primary opened its databases for writes,
// and when it first wrote. The change is committed on return.
func (c *Cluster) RecordOpened(ctx context.Context, o state.Opened) error {
	o.Opened, o.Wrote = state.Wall(o.Opened), state.Wall(o.Wrote)
	return c.Propose(ctx, state.Command{Opened: &o})
}

// RecordQuarantined notes in the failover history that this node has quarantined (set aside) commits that a
// failover discarded. The change is committed on return, and the call is idempotent.
func (c *Cluster) RecordQuarantined(ctx context.Context, q state.Quarantined) error {
	q.Node, q.Name, q.Found = c.Self(), c.Name(), state.Wall(q.Found)
	return c.Propose(ctx, state.Command{Quarantined: &q})
}

// BeginTask records that this primary starts an attempt at a task, which is a command that runs once per
// cluster. The change is committed on return. The error wraps state.ErrTaskBusy if the task is running, has
// already succeeded, or conflicts with another running task. BeginTask also fails if a reachable member
// runs a version without tasks, because that member would exit on reading the Raft log entry.
func (c *Cluster) BeginTask(ctx context.Context, t state.Task) error {
	if err := c.AllKnow(ctx, methodTasks, "does not support run-once tasks"); err != nil {
		return fmt.Errorf("start task %s: %w", t.ID, err)
	}
	t.Node, t.Began = c.Self(), time.Now().UTC()
	return c.Propose(ctx, state.Command{BeginTask: &state.BeginTask{Task: t}})
}

// EndTask records the end of an attempt at a task, which is a command that runs once per cluster. The change is
// committed on return.
func (c *Cluster) EndTask(ctx context.Context, e state.EndTask) error {
	e.At = time.Now().UTC()
	return c.Propose(ctx, state.Command{EndTask: &e})
}

// NoteSent records how far this primary has delivered changed rows to sinks (external consumers). On return the
// change is committed and applied locally. A node of an older version would exit on reading the Raft log entry.
// So until the first delivery is recorded, the call fails unless every member confirms support.
func (c *Cluster) NoteSent(ctx context.Context, sent state.Sent) error {
	if len(c.State().Sent) == 0 {
		if err := c.EachKnows(ctx, methodSent); err != nil {
			return fmt.Errorf("record sink cursors: %w", err)
		}
	}
	if err := c.Propose(ctx, state.Command{Sent: &sent}); err != nil {
		return err
	}
	if err := c.Await(ctx, func(s *state.State) bool { return s.Knows(sent) }); err != nil {
		return fmt.Errorf("wait for sink cursors to replicate to this node: %w", err)
	}
	return nil
}
