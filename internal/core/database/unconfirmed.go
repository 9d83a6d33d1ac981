package database

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// RetryWindow is how long an unconfirmed commit delays the proxied writes that may have read it. The limit keeps one
// database that cannot reach a quorum from failing the writes to all others indefinitely.
const RetryWindow = 10 * time.Second

// Commit identifies a commit of a database.
type Commit struct {
	Database string
	Position walstream.Position
	Time     time.Time
}

// Unconfirmed holds each database's last commit until a sync confirms it, or [RetryWindow] has passed. Idle databases
// therefore cost nothing. The zero value is ready to use. It is safe for concurrent use.
type Unconfirmed struct {
	// Lag finds the databases that cannot reach a quorum, whose new commits would renew the window indefinitely.
	Lag QuorumLag

	mu      sync.Mutex
	commits map[string]Commit
	swept   time.Time
}

// add records a database's last commit.
func (u *Unconfirmed) add(c Commit) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sweepLocked(c.Time)
	u.commits[c.Database] = c
}

// Confirm records that a database's commits up to pos are durable on a quorum.
func (u *Unconfirmed) Confirm(name string, pos walstream.Position) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.commits[name].Position.Compare(pos) <= 0 {
		delete(u.commits, name)
	}
}

// Recent returns the unconfirmed commits of the [RetryWindow] before now.
func (u *Unconfirmed) Recent(now time.Time) (recent []Commit) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sweepLocked(now)
	for _, c := range u.commits {
		if now.Sub(c.Time) < RetryWindow {
			recent = append(recent, c)
		}
	}
	return recent
}

// sweepLocked drops the expired commits, at most once a second. It builds a new map, because iterating over a map
// takes as long as it did at its largest size.
func (u *Unconfirmed) sweepLocked(now time.Time) {
	if now.Sub(u.swept) < time.Second {
		return
	}
	kept := map[string]Commit{}
	for name, c := range u.commits {
		if now.Sub(c.Time) < RetryWindow {
			kept[name] = c
		}
	}
	u.commits, u.swept = kept, now
}

// noteCommit lists an application's commit of the given age as unconfirmed. Call it before [Primary.record], so that a
// request finds the commit either there or among the ledger's later changes.
func (r *Primary) noteCommit(pos walstream.Position, age time.Duration) {
	pos.Epoch = r.Session.Epoch // a sync confirms an inherited commit through the start of this epoch
	// Capture ships a commit again if the log rejects it, which must not renew its age.
	if age < RetryWindow && r.noted.Swap(uint64(pos.TXID)) != uint64(pos.TXID) {
		r.Session.Unconfirmed.add(Commit{r.Database.Name, pos, time.Now().Add(-age)})
		r.Session.Unconfirmed.Lag.add(r.Database.Name, pos.TXID, time.Now())
	}
}

// noteInherited lists the last commit of an earlier term as unconfirmed, because this node may be the only running voter
// that has it. Its age depends on the previous primary's clock.
func (r *Primary) noteInherited(last walstream.Header) {
	if last.Kind != walstream.KindEpoch {
		r.noteCommit(last.Post, max(0, r.Database.History.Now().Sub(last.Time)))
	}
}
