package once

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// look is how often it is looked again for what makes no change of the cluster:
	// databases that are opened, say.
	look = 200 * time.Millisecond
	// archiveWait bounds how long a task waits until the archive has the point before it.
	archiveWait = 15 * time.Second
	// endWait bounds how long it is tried to say that a task was cut off.
	endWait = 5 * time.Second
)

// Host is the node that a host's call has come to. Its methods are safe for concurrent
// use.
type Host interface {
	State() *state.State
	// Changed returns a channel that is closed at the next change of the cluster. Get it
	// before looking.
	Changed() <-chan struct{}
	// Names returns the names of this node and of the primary that it knows, or "".
	Names() (self, primary string)
	// Term returns the epoch in which this node is primary with its databases open, and
	// what ends with that, or false.
	Term() (epoch uint64, over <-chan struct{}, ok bool)
	// Databases returns the names of those that are replicated, or are to be.
	Databases() []string
	// Mark returns a bookmark that has all that was committed to a database, durable on a
	// majority; "" if there is no such database yet. Only a primary can.
	Mark(ctx context.Context, db string) (bookmark string, err error)
	// Archive has the archive get what was committed. It reports false if there is none.
	Archive(ctx context.Context, db string) (archived bool, err error)
	// Wait returns once readers here see the commit of a bookmark.
	Wait(ctx context.Context, db string, pos walstream.Position) error
	// CatchUp returns once readers here see all that the primary had when it was called. An
	// error may pass.
	CatchUp(ctx context.Context) error
	// BeginTask and EndTask are those of the cluster.
	BeginTask(ctx context.Context, t state.Task) error
	EndTask(ctx context.Context, e state.EndTask) error
}

// Run lives with the call of one host, until it is over for that one or ctx ends. tell is
// called with each step; after one that is to run the command here it holds on while that
// runs, and ctx's end means that the caller is gone. Errors: what keeps a task from being
// tried at all (api.ErrRefused), ctx's.
func Run(ctx context.Context, h Host, ask api.Once, tell func(api.OnceStep) error) error {
	first, _ := h.State().Task(ask.ID)
	seen, last := first.Attempt, ""
	if h.State().TaskRuns(first) {
		seen-- // how that one ends concerns this host too
	}
	tick := time.NewTicker(look)
	defer tick.Stop()
	for {
		changed := h.Changed()
		epoch, over, open := h.Term()
		self, primary := h.Names()
		do, why := decide(view{state: h.State(), ask: ask, seen: seen, open: open, primary: primary, self: self})
		switch do {
		case done:
			return follow(ctx, h, ask, tell, why)
		case fail:
			return tell(failed(h, ask, why))
		case begin, begunBad:
			r := run{h: h, ask: ask, tell: tell, epoch: epoch, over: over}
			begun, err := r.try(ctx, do == begunBad, why)
			if begun || err != nil {
				return err
			}
			why = last // what was in the way is seen at the next look
		}
		if why != last {
			if err := tell(api.OnceStep{Step: api.OnceWaiting, Text: why}); err != nil {
				return err
			}
			last = why
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// follow waits until the copies here have what a task has done.
func follow(ctx context.Context, h Host, ask api.Once, tell func(api.OnceStep) error, why string) error {
	t, _ := h.State().Task(ask.ID)
	for len(t.After) == 0 { // it has changed more databases than are kept
		err := h.CatchUp(ctx)
		if err == nil {
			break
		}
		if !backoff.Sleep(ctx, look) {
			return err
		}
	}
	for db, bookmark := range t.After {
		pos, err := walstream.ParseBookmark(bookmark)
		if err != nil {
			return fmt.Errorf("read what task %s has left: %w", t.ID, err)
		}
		for {
			err := h.Wait(ctx, db, pos)
			if errors.Is(err, api.ErrLineLost) {
				return tell(api.OnceStep{Step: api.OnceFailed,
					Text: why + ", but what it did to " + db + " was lost when the cluster was recovered: to run it again give it another --id"})
			}
			if err == nil {
				break
			}
			if !backoff.Sleep(ctx, look) { // this node does not know the database yet
				return err
			}
		}
	}
	return tell(api.OnceStep{Step: api.OnceDone, Text: why, Bookmarks: t.After})
}

// failed is the step that says that a task has not ended well, and to where to go back.
func failed(h Host, ask api.Once, why string) api.OnceStep {
	t, _ := h.State().Task(ask.ID)
	return back(api.OnceStep{Step: api.OnceFailed, Text: why}, t)
}

// back adds to a step what to go back to from a task.
func back(step api.OnceStep, t state.Task) api.OnceStep {
	if t.Contents != "" {
		step.Since = t.Began
		return step
	}
	step.Points = map[string]string{}
	for db, bookmark := range t.Before {
		if pos, err := walstream.ParseBookmark(bookmark); err == nil {
			step.Points[db] = pos.TXID.String()
		}
	}
	return step
}

// run is one attempt, on the primary.
type run struct {
	h     Host
	ask   api.Once
	tell  func(api.OnceStep) error
	epoch uint64
	over  <-chan struct{} // closed when the term is
}

// try begins an attempt and holds on until it has ended. begun is false if something is in
// the way that may pass. unless: only if the last attempt has left nothing; why says how it
// has ended.
func (r *run) try(ctx context.Context, unless bool, why string) (begun bool, err error) {
	bookmarks, err := r.bookmarks(ctx, r.ask.Databases)
	if err != nil {
		return false, passing(ctx, err)
	}
	before := marksOf(bookmarks)
	old, _ := r.h.State().Task(r.ask.ID)
	if unless && !marksBefore(old).same(before) {
		// The others are told by that, too.
		if err := r.h.EndTask(ctx, state.EndTask{ID: old.ID, Attempt: old.Attempt, End: state.TaskCutOff}); err != nil {
			return false, passing(ctx, err)
		}
		return true, r.tell(failed(r.h, r.ask, why+", and the databases have changed since it began"))
	}
	note, archived := r.keep(ctx, bookmarks)
	task := state.Task{ID: r.ask.ID, Command: r.ask.Command, Digest: r.ask.Digest, Attempt: old.Attempt + 1,
		Epoch: r.epoch, Before: before.each, Contents: before.all}
	switch err := r.h.BeginTask(ctx, task); {
	case errors.Is(err, state.ErrTaskBusy), errors.Is(err, state.ErrStaleEpoch):
		return false, nil
	case err != nil:
		return false, err
	}
	step := api.OnceStep{Step: api.OnceRun, Attempt: task.Attempt, Text: note}
	if archived {
		begun, _ := r.h.State().Task(task.ID)
		step = back(step, begun)
	}
	if err := r.tell(step); err != nil {
		return true, errors.Join(err, r.cutOff(ctx, task))
	}
	return true, r.hold(ctx, task)
}

// hold waits until the attempt has ended, its caller is gone, or the term is over.
func (r *run) hold(ctx context.Context, task state.Task) error {
	for {
		changed := r.h.Changed()
		switch t, _ := r.h.State().Task(task.ID); {
		case t.Attempt != task.Attempt, t.End == state.TaskCutOff: // by the next primary
			return r.stopped()
		case t.End != "":
			return nil // that was told to who has said it
		}
		select {
		case <-changed:
		case <-r.over:
			return r.stopped()
		case <-ctx.Done():
			return r.cutOff(ctx, task)
		}
	}
}

// stopped tells who runs the command that it can't go on.
func (r *run) stopped() error {
	return r.tell(api.OnceStep{Step: api.OnceStop,
		Text: "this node is primary no more, and its databases are closed to writers"})
}

// cutOff says that an attempt has no caller any more. If that can't be said it is known
// once the term is over.
func (r *run) cutOff(ctx context.Context, task state.Task) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endWait)
	defer cancel()
	return r.h.EndTask(ctx, state.EndTask{ID: task.ID, Attempt: task.Attempt, End: state.TaskCutOff})
}

// keep has the archive get the point before the task, so that a rollback finds it. note
// says what is wrong with that, for people.
func (r *run) keep(ctx context.Context, before map[string]string) (note string, archived bool) {
	ctx, cancel := context.WithTimeout(ctx, archiveWait)
	defer cancel()
	for db, bookmark := range before {
		if bookmark == "" {
			continue
		}
		there, err := r.h.Archive(ctx, db)
		if err != nil {
			return fmt.Sprintf("the archive has not got yet what %s holds now: %v", db, err), true
		}
		if !there {
			return "there is no archive, so that the databases can't be put back to what they hold now: see --archive", false
		}
		archived = true
	}
	return "", archived
}

// passing returns an error only if waiting does not help.
func passing(ctx context.Context, err error) error {
	if errors.Is(err, api.ErrRefused) || ctx.Err() != nil {
		return err
	}
	return nil
}

// End records how the command of an attempt has ended, on the node that has told to run it.
// One that has succeeded is done once a majority has what it did; then the bookmarks of that
// are returned.
func End(ctx context.Context, h Host, e api.OnceEnd) (map[string]string, error) {
	t, ok := h.State().Task(e.ID)
	if !ok || t.Attempt != e.Attempt || !h.State().TaskRuns(t) {
		return nil,
			fmt.Errorf("end task %s: %w: attempt %d was cut off: this node is not primary any more, or was not for a while",
				e.ID, api.ErrRefused, e.Attempt)
	}
	end := state.EndTask{ID: e.ID, Attempt: e.Attempt, End: state.TaskFailed, Status: e.Status}
	if e.Status == 0 {
		r, databases := run{h: h}, e.Databases
		if len(databases) == 0 {
			databases = append(slices.Collect(maps.Keys(t.Before)), h.Databases()...) // also what the command has made
			slices.Sort(databases)
			databases = slices.Compact(databases)
		}
		after, err := r.bookmarks(ctx, databases)
		if err != nil {
			return nil, fmt.Errorf("end task %s: %w", e.ID, err)
		}
		for db, bookmark := range after {
			if bookmark != "" {
				continue
			}
			if delete(after, db); len(e.Databases) > 0 {
				return nil,
					fmt.Errorf("end task %s: %w: the command has succeeded, and there is no database %s: is that the name it has in lsnode run, and the path that the command writes to?",
						e.ID, api.ErrRefused, db)
			}
		}
		end.End, end.After = state.TaskDone, marksOf(after).each
	}
	if err := h.EndTask(ctx, end); err != nil {
		return nil, fmt.Errorf("end task %s: %w", e.ID, err)
	}
	return end.After, nil
}
