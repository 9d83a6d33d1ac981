// Package dbfile holds what is told about a database: where it stands, what it does, how
// far behind it is.
package dbfile

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/notify"
)

// Progress is what is told about one database: where it stands, what it does,
// how far behind it is. Roles write it, status and waiters read it. It is safe
// for concurrent use.
type Progress struct {
	Tell func(was, now api.State, err string) // of each change of state; nil: nobody is told; set before use
	// Moved is told when readers see something newer; must not block; nil: nobody is told; set before use
	Moved func()

	mu        sync.Mutex
	state     api.State
	err       string
	undecided *Undecided         // the error, if it is one
	uncopied  string             // why the copy's WAL can't be copied into its file
	visible   walstream.Position // what readers here see
	coming    walstream.Position // what they may see already, if it is newer
	synced    walstream.TXID     // durable on a majority, as far as known here
	final     walstream.Position // the same with its epoch, without a checksum: never taken back
	finals    notify.Notifier    // notified when final grows
	tip       walstream.Position // the newest position of the primary that was heard of
	mark      walstream.Position // the tip that, once visible, proves currency as of markAt
	markAt    time.Time          // when mark was heard of
	Current   time.Time          // when this node last knew itself to be at the primary's position
	wal       int64              // bytes
	kept      int                // commits in quarantine
	damaged   int                // pages found damaged and not repaired yet
	copied    api.Progress       // of the seed or repair that goes on; zero: nothing is known
	advanced  notify.Notifier    // notified when visible changes
	beyond    walstream.TXID     // what the archive was known to hold when its follower last looked
	beyondAt  time.Time          // when readers were first seen to see more than that
}

func NewProgress() *Progress {
	return &Progress{state: api.StateFenced}
}

// ErrUnmade says that no application has made a database yet.
var ErrUnmade = errors.New("no application has made it yet")

// Become sets what the database does, and why it does not serve, if so. What is refused with
// [ErrUnmade] is unmade. An [Undecided] error determines the state.
func (p *Progress) Become(state api.State, err error) {
	if errors.Is(err, ErrUnmade) {
		state = api.StateUnmade
	}
	undecided, _ := errors.AsType[*Undecided](err)
	if undecided != nil {
		if state = api.StateFenced; undecided.Conflict {
			state = api.StateRefused
		}
	}
	text := ""
	if err != nil {
		text = err.Error()
	}
	p.mu.Lock()
	was := p.state
	p.state, p.err, p.copied, p.undecided = state, text, api.Progress{}, undecided
	p.mu.Unlock()
	if was != state && p.Tell != nil {
		p.Tell(was, state, text)
	}
}

// Unmade tells whether the database lacks nothing but an application that makes it.
func (p *Progress) Unmade() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state == api.StateUnmade
}

// Checkpointed says how the last checkpoint of the copy went. One that fails is no
// reason not to serve, yet.
func (p *Progress) Checkpointed(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.uncopied = ""
	if err != nil {
		p.uncopied = err.Error()
	}
}

// Expect says that readers may see pos from now on, before [Progress.Show] says that
// they do.
func (p *Progress) Expect(pos walstream.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.coming = pos
}

// Seen returns the newest position that somebody who has read here may have seen.
func (p *Progress) Seen() walstream.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.coming.Compare(p.visible) > 0 {
		return p.coming
	}
	return p.visible
}

// Show says that readers now see pos.
func (p *Progress) Show(pos walstream.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.coming = walstream.Position{}
	if p.visible == pos {
		return
	}
	p.visible = pos
	if !p.mark.IsZero() && p.mark.Compare(pos) <= 0 && p.markAt.After(p.Current) {
		p.Current = p.markAt
	}
	p.advanced.Notify()
	if p.Moved != nil {
		p.Moved()
	}
}

// Heard says that the primary stands, or stood at that time, at pos.
func (p *Progress) Heard(pos walstream.Position, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pos.Compare(p.tip) > 0 {
		p.tip = pos
	}
	switch {
	case pos.Compare(p.visible) <= 0:
		if at.After(p.Current) {
			p.Current = at
		}
	// A mark that was not reached yet stays until it is: else a database that is
	// always a little behind would never know how far.
	case p.mark.Compare(p.visible) <= 0:
		p.mark, p.markAt = pos, at
	}
}

// SetSynced says up to which commit a majority has acknowledged to have the database on disk in an epoch.
func (p *Progress) SetSynced(epoch walstream.Epoch, t walstream.TXID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.synced = t
	if now := (walstream.Position{Epoch: epoch, TXID: t}); t != 0 && now.Compare(p.final) > 0 {
		p.final = now
		p.finals.Notify()
	}
}

// Final returns up to which transaction of which epoch no failover can take anything back, and a channel that is closed
// when that grows. It holds for a log that has something of that epoch.
func (p *Progress) Final() (walstream.Position, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.final, p.finals.Next()
}

// Synced returns up to which commit a majority is known to have the database on disk.
func (p *Progress) Synced() walstream.TXID {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.synced
}

func (p *Progress) SetWAL(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wal = bytes
}

func (p *Progress) SetQuarantined(commits int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.kept = commits
}

func (p *Progress) SetDamaged(pages int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.damaged = pages
}

// SetCopied says how far a seed or a repair is.
func (p *Progress) SetCopied(copied api.Progress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.copied = copied
}

// Position returns what readers see and a channel that is closed when that
// changes.
func (p *Progress) Position() (walstream.Position, <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.visible, p.advanced.Next()
}

// ShownSince returns for how long readers have been seen to see more than a
// transaction, which grows from call to call.
func (p *Progress) ShownSince(txid walstream.TXID, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if txid != p.beyond || p.beyondAt.IsZero() {
		p.beyond, p.beyondAt = txid, now
	}
	return now.Sub(p.beyondAt)
}

// Status describes the database now.
func (p *Progress) Status(name, path string, now time.Time) api.Database {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := api.Database{
		Name: name, Path: path, State: p.state, Error: cmp.Or(p.err, p.uncopied),
		Epoch: uint64(p.visible.Epoch), WALBytes: p.wal, Quarantined: p.kept, DamagedPages: p.damaged,
	}
	if copied := p.copied; copied.Total > 0 && (p.state == api.StateSeeding || p.state == api.StateRepairing) {
		d.Progress = &copied
	}
	if !p.visible.IsZero() {
		d.TXID, d.Checksum, d.Bookmark = p.visible.TXID.String(), p.visible.Checksum.String(), p.visible.Bookmark()
	}
	if p.synced != 0 {
		d.SyncedTXID = p.synced.String()
	}
	if p.state != api.StatePrimary {
		d.LagTXIDs = walstream.CommitsBetween(p.visible, p.tip)
		if d.LagUnknown = p.Current.IsZero(); !d.LagUnknown {
			d.LagMS = float64(p.agoLocked(now).Microseconds()) / 1000
		}
	}
	return d
}

// agoLocked returns how long ago the database was known to be at the primary's position. That may
// have come after now was taken.
func (p *Progress) agoLocked(now time.Time) time.Duration { return max(0, now.Sub(p.Current)) }

// Following returns how long ago the database was known to be at the primary's
// position, in milliseconds; negative if it does not follow, or never was.
func (p *Progress) Following(now time.Time) float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.state == api.StatePrimary, !p.state.Replicated(), p.state == api.StateSeeding, p.Current.IsZero():
		return -1
	}
	return float64(p.agoLocked(now).Microseconds()) / 1000
}
