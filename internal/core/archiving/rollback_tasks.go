package archiving

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// recordRollbackTimeout limits recording a rollback's outcome in the cluster state.
const recordRollbackTimeout = 10 * time.Second

// withTasks adds to a response the commands of "lsnode once" that a rollback to the given commit undoes. s is the
// state before the rollback.
func withTasks(result api.RolledBack, s *state.State, to walstream.TXID) api.RolledBack {
	undone, after := s.UndoneBy(result.Database, to)
	if len(undone) == 0 {
		return result
	}
	result.Undone = new(api.Undone)
	for _, t := range undone {
		effect, _ := after.Effect(t)
		result.Undone.Tasks = append(result.Undone.Tasks,
			api.UndoneTask{ID: t.ID, Command: t.Command, Began: t.Began, Partly: effect == state.EffectPartial})
	}
	return result
}

// rollbackRecord records one rollback in the cluster state, so that "lsnode once" knows which commands it undoes.
type rollbackRecord struct {
	archives *Archives
	record   state.Rollback
	begun    bool // the rollback is recorded as pending
}

// newRollbackRecord prepares the record of a rollback from the commit now to the commit to.
func newRollbackRecord(a *Archives, db string, now, to walstream.TXID) *rollbackRecord {
	return &rollbackRecord{archives: a, record: state.Rollback{ID: rand.Text(), Database: db, To: to, At: now + 1}}
}

// needed reports whether the rollback affects a task.
func (r *rollbackRecord) needed() bool {
	return r.archives.Cluster.State().RollbackAffectsTasks(r.record.Database, r.record.To)
}

// begin records the rollback as pending, if it affects a task.
func (r *rollbackRecord) begin(ctx context.Context) error {
	if r.begun = r.needed(); !r.begun {
		return nil
	}
	r.record.Pending = true
	return r.store(ctx)
}

// cancel records that the rollback has not changed the database.
func (r *rollbackRecord) cancel(ctx context.Context) error {
	if !r.begun {
		return nil
	}
	r.record.Canceled = true
	return r.store(ctx)
}

// confirm records that the commit at, which is durable on a quorum, restored the content of the commit to.
func (r *rollbackRecord) confirm(ctx context.Context, at, to walstream.TXID) error {
	r.record.At, r.record.To, r.record.Pending = at, to, false
	if !r.begun && !r.needed() { // a task may have finished meanwhile, or another destination may have supplied an earlier point
		return nil
	}
	return r.store(ctx)
}

func (r *rollbackRecord) store(ctx context.Context) error {
	propose, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordRollbackTimeout)
	defer cancel()
	record := r.record
	if err := r.archives.Cluster.Propose(propose, state.Command{Rollback: &record}); err != nil {
		return fmt.Errorf("record the rollback for lsnode once: %w", err)
	}
	_ = r.archives.FlushTasks(ctx) // the writer logs a failure and retries
	return nil
}
