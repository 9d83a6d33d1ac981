package database

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// Phase tracks how far a primary has stopped its writers, and owns the write locks that block them. The zero value is
// a primary that serves.
//
//	   ┌─ BeginSwitchover ─▶ switching ─ BeginFence ─▶ fencing           a switchover
//	   │ ┌───── Resume ───────┘     ▲────── Undo ────────┘
//	   │ ▼
//	serving ───── Block* ───▶ blocked ── BeginFence ─▶ blockedFencing    a stop that looks for a successor
//	   │ ▲                       │  ▲────── Undo ────────┘
//	   │ └──── Release† ──────┐ Hold
//	   │                      │  ▼
//	   └─────── Hold ───────▶ held ─────── Close* ───▶ closed            no quorum, or a stop without a successor
//
//	* only after Depart    † only before Depart
//
// A successful switchover stays in its fencing stage. The term can end in any stage, and does not change it.
//
// The methods that report the stage need no lock. The caller of any other method holds the embedded mutex, and in a
// switchover keeps it until success or Resume.
type Phase struct {
	vtime.Mutex
	// OnInvalid, if not nil, receives the error of an invalid transition, which changes nothing and releases no lock.
	OnInvalid func(error)

	now       atomic.Int32 // a stage
	departing atomic.Bool
	refusing  atomic.Bool
	unfencing atomic.Int64 // databases that may be about to become writable
	adding    atomic.Int64 // new databases between their registration and the start of their capture
	drained   atomic.Int64 // write locks acquired so far

	mu       vtime.Mutex                       // orders transitions with take, whose caller does not hold the other mutex
	locks    map[*Database]*sqlitedb.WriteLock // guarded by mu, except that Fence reads them freely
	consumed bool                              // Fence has passed the locks to their databases; guarded by mu
}

type stage int32

const (
	serving        stage = iota
	switching            // one attempt to hand over has the locks
	fencing              // that attempt makes the databases read-only
	blocked              // the locks outlast failed attempts, so that a successor can catch up
	blockedFencing       // an attempt makes the databases read-only with those locks
	held                 // no attempt is allowed, because no quorum or no successor keeps running
	closed               // the databases are made read-only without a successor
)

func (s stage) String() string {
	return [...]string{"serving", "switching", "fencing", "blocked", "blockedFencing", "held", "closed"}[s]
}

// A transition maps the stages in which a method of [Phase] is valid to the next stage.
type transition struct {
	name                      string
	next                      map[stage]stage
	afterDepart, beforeDepart bool // it is valid only after [Phase.Depart], or only before it
}

var (
	beginSwitchover = transition{name: "BeginSwitchover", next: map[stage]stage{serving: switching, blocked: blocked}}
	beginFence      = transition{name: "BeginFence", next: map[stage]stage{switching: fencing, blocked: blockedFencing}}
	undoSwitchover  = transition{name: "Undo",
		next: map[stage]stage{switching: switching, fencing: switching, blocked: blocked, blockedFencing: blocked}}
	resumeWriters  = transition{name: "Resume", next: map[stage]stage{switching: serving, blocked: blocked}}
	blockWriters   = transition{name: "Block", next: map[stage]stage{serving: blocked, blocked: blocked, held: held}, afterDepart: true}
	holdWriters    = transition{name: "Hold", next: map[stage]stage{serving: held, blocked: held, held: held}}
	releaseWriters = transition{name: "Release", next: map[stage]stage{held: serving}, beforeDepart: true}
	closeDatabases = transition{name: "Close", next: map[stage]stage{held: closed}, afterDepart: true}
)

// step performs a transition. The effect, if not nil, runs before readers see the next stage, and cannot prevent it.
func (p *Phase) step(t transition, effect func() error) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	from, departing := p.stage(), p.departing.Load()
	to, valid := t.next[from]
	if !valid || t.afterDepart && !departing || t.beforeDepart && departing {
		err = fmt.Errorf("invalid transition %s of a primary in stage %s (departing: %t); please report this bug",
			t.name, from, departing)
		if p.OnInvalid != nil {
			p.OnInvalid(err)
		}
		return err
	}
	if effect != nil {
		err = effect()
	}
	p.now.Store(int32(to))
	return err
}

func (p *Phase) stage() stage { return stage(p.now.Load()) }

func (p *Phase) in(stages ...stage) bool { return slices.Contains(stages, p.stage()) }

// Leaving reports whether the SQL service and the proxies must admit no new writes.
func (p *Phase) Leaving() bool { return p.stage() != serving || p.refusing.Load() }

// RefuseWrites makes [Phase.Leaving] true for the rest of the term. It blocks no other writer, needs no lock, and is valid
// in every stage.
func (p *Phase) RefuseWrites() { p.refusing.Store(true) }

// HandingOver reports whether the databases are being made read-only on purpose, which is then no failure.
func (p *Phase) HandingOver() bool { return p.in(fencing, blockedFencing, closed) }

// Blocked reports whether the locks outlast one attempt to hand over.
func (p *Phase) Blocked() bool { return p.in(blocked, blockedFencing, held, closed) }

// Held reports whether the writers are blocked because no quorum or no successor keeps running.
func (p *Phase) Held() bool { return p.in(held, closed) }

// Releasable reports whether the writers only wait for a quorum to return.
func (p *Phase) Releasable() bool { return p.stage() == held && !p.departing.Load() }

// Depart records that this node's shutdown has begun to give up the role. It is valid in every stage.
func (p *Phase) Depart() { p.departing.Store(true) }

// BeginSwitchover starts an attempt to hand over. If the attempt fails, call Undo and then Resume.
func (p *Phase) BeginSwitchover() error { return p.step(beginSwitchover, nil) }

// BeginFence keeps further databases from being registered or becoming writable, and waits for those that are about to.
// An election fails while a registered database is only on a node that has not captured it.
func (p *Phase) BeginFence(ctx context.Context) error {
	err := p.stopUnfencing(ctx, beginFence)
	for err == nil && p.adding.Load() > 0 {
		if !backoff.Sleep(ctx, time.Millisecond) {
			return fmt.Errorf("wait for the registration of a new database: %w", ctx.Err())
		}
	}
	return err
}

// beginUnfencing makes BeginFence and Close wait until end is called. It needs no lock.
func (p *Phase) beginUnfencing() (end func()) {
	p.unfencing.Add(1)
	return func() { p.unfencing.Add(-1) }
}

// beginAdding is like beginUnfencing, but Close does not wait, because a registration cannot end without a quorum.
func (p *Phase) beginAdding() (end func()) {
	p.adding.Add(1)
	return func() { p.adding.Add(-1) }
}

func (p *Phase) stopUnfencing(ctx context.Context, t transition) error {
	err := p.step(t, nil)
	for err == nil && p.unfencing.Load() > 0 && backoff.Sleep(ctx, time.Millisecond) {
	}
	return err
}

// Undo makes the databases writable again, if valid confirms that this node is still primary. A blocked primary keeps its
// locks instead, unless fencing has begun. After an error, a database may remain unwritable, so the node must step down.
func (p *Phase) Undo(valid func() bool) error {
	if p.stage() == blocked {
		return p.step(undoSwitchover, nil)
	}
	return p.step(undoSwitchover, func() error { return p.unlock(valid) })
}

// Resume admits writes again, unless the primary was blocked before the attempt.
func (p *Phase) Resume() error { return p.step(resumeWriters, nil) }

// Block stops the writes of a departing primary permanently.
func (p *Phase) Block() error { return p.step(blockWriters, nil) }

// Hold stops writes, and rules out a switchover.
func (p *Phase) Hold() error { return p.step(holdWriters, nil) }

// Release releases the locks and admits writes again.
func (p *Phase) Release() error { return p.step(releaseWriters, p.ReleaseLocks) }

// Close lets a departing primary fence its databases without a successor. It waits like [Phase.BeginFence].
func (p *Phase) Close(ctx context.Context) error { return p.stopUnfencing(ctx, closeDatabases) }

// ReleaseLocks releases the locks that fencing has not consumed. Call it only after the term's workers have returned.
func (p *Phase) ReleaseLocks() error { return p.unlock(func() bool { return false }) }
