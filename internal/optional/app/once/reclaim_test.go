package once

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
)

// The restarted type is a fake node that was primary until it restarted. Such a node may ask for the role back
// in order to run a migration. The fake records these requests.
type restarted struct {
	node
	t          *testing.T
	req        api.Once
	successor  uint64
	ineligible bool
	refusal    error
	requests   []time.Time
}

func (r *restarted) Reclaimer() Reclaimer { return r }
func (r *restarted) Successor() uint64    { return r.successor }
func (r *restarted) Eligible() bool       { return !r.ineligible }

func (r *restarted) Reclaim(context.Context) error {
	r.requests, r.successor = append(r.requests, time.Now()), 0
	if r.refusal == nil {
		r.promote(r.t, "a")
	}
	return r.refusal
}

// begin records the start of a task on the current primary.
func (r *restarted) begin(id string) {
	p := r.State().Primary
	r.must(r.t, state.Command{BeginTask: &state.BeginTask{Task: state.Task{ID: id, Digest: "d", Attempt: 1, Node: p.Node, Epoch: p.Epoch}}})
}

// promoting returns a change that sets --promote on a node that was not primary, and then applies more.
func promoting(more func(*restarted)) func(*restarted) {
	return func(r *restarted) {
		r.req.Promote, r.successor = true, 0
		more(r)
	}
}

func TestReclaim(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*restarted)
		requests int
		runs     bool
	}{
		"all conditions hold":           {func(*restarted) {}, 1, true},
		"the switchover fails":          {func(r *restarted) { r.refusal = errors.New("behind") }, 1, false},
		"not under --exec":              {func(r *restarted) { r.req.UnderExec = false }, 0, false},
		"no handover by stopping":       {func(r *restarted) { r.successor = 0 }, 0, false},
		"not the previous term":         {func(r *restarted) { r.promote(r.t, "c") }, 0, false},
		"may not be primary":            {func(r *restarted) { r.ineligible = true }, 0, false},
		"failover is paused":            {func(r *restarted) { r.state.Paused = &state.Pause{} }, 0, false},
		"the ID has an attempt":         {func(r *restarted) { r.req.ID = "interrupted" }, 0, false},
		"a task has begun since":        {func(r *restarted) { r.begin("other") }, 0, false},
		"a task begins during the wait": {func(r *restarted) { time.AfterFunc(4*time.Second, func() { r.begin("other") }) }, 0, false},

		"--promote":                    {promoting(func(*restarted) {}), 1, true},
		"--promote, switchover fails":  {promoting(func(r *restarted) { r.refusal = errors.New("behind") }), 1, false},
		"--promote, not under --exec":  {promoting(func(r *restarted) { r.req.UnderExec = false }), 0, false},
		"--promote, read replica":      {promoting(func(r *restarted) { r.ineligible = true }), 0, false},
		"--promote, primary deploys":   {promoting(func(r *restarted) { r.setPrimary(Primary{Deploying: true}) }), 0, false},
		"--promote, paused":            {promoting(func(r *restarted) { r.state.Paused = &state.Pause{} }), 0, false},
		"--promote, ID has an attempt": {promoting(func(r *restarted) { r.req.ID = "interrupted" }), 0, false},
		"--promote, a task is running": {promoting(func(r *restarted) { r.begin("other") }), 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFakeCluster(t, "a", "b", "c")
				r := &restarted{node: node{w, "a"}, t: t, req: api.Once{ID: "new", Digest: "d", UnderExec: true}}
				w.promote(t, "a")
				r.begin("interrupted")
				w.promote(t, "b")
				r.successor = w.State().Primary.Epoch
				c.change(r)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				began, runs := time.Now(), false
				_ = Run(ctx, r, r.req, func(step api.OnceStep) error { // returns when ctx is done
					runs = runs || step.Step == api.OnceRun
					return nil
				})
				if len(r.requests) != c.requests || runs != c.runs {
					t.Fatalf("%d switchovers, command ran: %t", len(r.requests), runs)
				}
				if c.requests > 0 && r.requests[0].Sub(began) < 5*time.Second {
					t.Errorf("the switchover was requested after %s", r.requests[0].Sub(began))
				}
			})
		})
	}
}

// Hosts that get a release together must not take the role from each other, which would interrupt its migration.
func TestPromoteGivesNewPrimaryTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFakeCluster(t, "a", "b", "c")
		r := &restarted{node: node{w, "a"}, t: t, req: api.Once{ID: "new", Digest: "d", UnderExec: true, Promote: true}}
		w.promote(t, "b")
		time.AfterFunc(reclaimDelay-time.Second, func() { w.promote(t, "c") })
		time.AfterFunc(reclaimDelay+time.Second, func() { r.begin("new") })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = Run(ctx, r, r.req, func(api.OnceStep) error { return nil }) // returns when ctx is done
		if len(r.requests) != 0 {
			t.Error("the node took the role from a primary that was about to run the release")
		}
	})
}

func TestHandoverRecord(t *testing.T) {
	dir := t.TempDir()
	if err := RecordHandover(dir, "c", 7); err != nil || ReadHandover(dir, "c") != 7 || ReadHandover(dir, "another") != 0 {
		t.Fatalf("the record is not read back for its own cluster only: %v", err)
	}
	if err := ForgetHandover(dir); err != nil || ReadHandover(dir, "c") != 0 {
		t.Errorf("the record remains: %v", err)
	}
}
