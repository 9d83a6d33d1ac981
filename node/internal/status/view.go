package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
)

// view is a snapshot of the cluster as this node sees it.
type view struct {
	replaying bool // Raft may still be replaying its log after a start

	terms        []termView // the cluster's recent primaries, oldest first
	members      map[string]memberView
	removed      map[string]string // names of former primaries that are no longer members, by ID
	databases    []string
	archive      api.ArchiveState
	archiveAt    time.Time // when the archive state was read
	archiveVotes bool      // the archive is a voter
	guard        api.Guard
	token        tokenView
	// A timing level is a preset for the lease duration and Raft timeouts. This field holds the cluster's
	// recent changes of level, oldest first.
	timing []state.TimingChange
}

type tokenView struct {
	// to is the key ID of the new token while the cluster's token is being rotated, and phase is the current
	// step of that rotation. Both are empty if no rotation is in progress.
	to, phase string
	keyID     string // key ID of the cluster's current token; "" before the first rotation
}

type termView struct {
	epoch uint64
	node  string // node ID
}

type memberView struct {
	name         string
	alive, voter bool
}

// name returns the name of the node with the given ID, or the ID if the node is unknown.
func (v view) name(id string) string {
	if m, ok := v.members[id]; ok {
		return m.name
	}
	return cmp.Or(v.removed[id], id)
}

// newest returns the most recent primary and its epoch, or the zero value if there is none.
func (v view) newest() termView {
	if len(v.terms) == 0 {
		return termView{}
	}
	return v.terms[len(v.terms)-1]
}

// The since method compares two views of the cluster's state and returns an event for each change, membership
// changes first. Without a previous view, it reports only the current primary, if any.
func (v view) since(was *view) []events.Event {
	if was == nil {
		last := v.newest()
		if last.epoch == 0 {
			return nil
		}
		return []events.Event{{Type: events.Primary, Primary: v.name(last.node), Epoch: last.epoch}}
	}
	all := v.memberChanges(*was)
	if v.archiveVotes != was.archiveVotes {
		change := events.ChangeVoter
		if !v.archiveVotes {
			change = events.ChangeNonvoter
		}
		all = append(all, events.Event{Type: events.Member, Member: "archive", Change: change})
	}
	all = append(all, v.primaryChanges(*was)...)
	all = append(all, v.timingEvents(*was)...)
	all = append(all, v.databaseChanges(*was)...)
	if v.archive != was.archive {
		all = append(all, events.Event{Type: events.Archive, Change: events.ChangeState, State: string(v.archive),
			Was: string(was.archive)})
	}
	if v.guard.State != was.guard.State || v.guard.Restarts != was.guard.Restarts {
		change := events.ChangeAlive
		if v.guard.State == api.GuardAbsent {
			change = events.ChangeDead
		}
		all = append(all, events.Event{Type: events.Guard, Change: change, Reason: v.guard.Error})
	}
	if v.guard.Late > was.guard.Late {
		all = append(all, v.lateGuard())
	}
	return append(all, v.tokenChanges(*was)...)
}

// tokenChanges returns the event for a change in token rotation, if any. Events identify tokens by key ID.
func (v view) tokenChanges(was view) []events.Event {
	now, before := v.token, was.token
	e := events.Event{Type: events.Token, State: now.phase, Was: before.phase}
	switch {
	case now == before:
		return nil
	case now.phase == "" && before.phase == "" || now.phase == "" && now.keyID == before.to:
		e.Change, e.Reason = events.ChangeDone, "the cluster's token is "+now.keyID
	case now.phase == "":
		e.Change, e.Reason = events.ChangeFailed, "the rotation was cancelled; the cluster's token is "+now.keyID
	case before.to != now.to:
		e.Change, e.Reason = events.ChangeBegun, "rotating the cluster's token to "+now.to
	default:
		e.Change = events.ChangeState
	}
	return []events.Event{e}
}

// lateGuard returns a warning event: the guard (the node's watchdog process) made the databases read-only so
// late that another node may already have been primary.
func (v view) lateGuard() events.Event {
	// Ignore a parse error. The returned event then has a zero Time, which events.Log.Add replaces with the
	// current time.
	at, _ := time.Parse(time.RFC3339Nano, v.guard.LateAt)
	return events.Event{Type: events.Guard, Change: events.ChangeLate, Time: at, Reason: fmt.Sprintf(
		"the guard fenced the databases late, so another node may already have been writable (%d in total, "+
			"by up to %.1f ms); commits made during the delay are quarantined when this node becomes a follower",
		v.guard.Late, v.guard.LateMS)}
}

// lateGuardUnreported reports whether the node still has to warn that its guard process fenced the databases
// too late, when another node may already have been writable. That can happen while this node is down and
// cannot warn.
//
// The method searches the stored events for the warning. If no stored event predates the incident, it assumes
// that the warning was issued.
func (v view) lateGuardUnreported(stored []events.Event) bool {
	late := v.lateGuard()
	if v.guard.Late == 0 || late.Time.IsZero() {
		return false
	}
	return slices.ContainsFunc(stored, func(e events.Event) bool { return e.Time.Before(late.Time) }) &&
		!slices.ContainsFunc(stored, func(e events.Event) bool {
			return e.Type == events.Guard && e.Change == events.ChangeLate && !e.Time.Before(late.Time)
		})
}

func (v view) primaryChanges(was view) (all []events.Event) {
	before := was.name(was.newest().node)
	for _, r := range v.terms {
		if r.epoch > was.newest().epoch {
			all = append(all, events.Event{Type: events.Primary, Primary: v.name(r.node), Was: before, Epoch: r.epoch})
			before = v.name(r.node)
		}
	}
	return all
}

func (v view) databaseChanges(was view) (all []events.Event) {
	if slices.Equal(v.databases, was.databases) {
		return nil
	}
	add := func(change string, names, others []string) {
		known := map[string]bool{} // use a set: there may be thousands of databases
		for _, name := range others {
			known[name] = true
		}
		for _, name := range names {
			if !known[name] {
				all = append(all, events.Event{Type: events.Database, Change: change, Database: name})
			}
		}
	}
	add(events.ChangeAdded, v.databases, was.databases)
	add(events.ChangeRemoved, was.databases, v.databases)
	return all
}

func (v view) memberChanges(was view) (all []events.Event) {
	add := func(id, change string) {
		name := v.name(id)
		if change == events.ChangeLeft {
			name = was.name(id)
		}
		all = append(all, events.Event{Type: events.Member, Member: name, Change: change})
	}
	for _, id := range slices.Sorted(maps.Keys(v.members)) {
		now, before := v.members[id], was.members[id]
		if _, known := was.members[id]; !known {
			add(id, events.ChangeJoined)
			before.alive = now.alive
		}
		switch {
		case now.alive && !before.alive:
			add(id, events.ChangeAlive)
		case !now.alive && before.alive:
			add(id, events.ChangeDead)
		}
		switch {
		case now.voter && !before.voter:
			add(id, events.ChangeVoter)
		case !now.voter && before.voter:
			add(id, events.ChangeNonvoter)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(was.members)) {
		if _, still := v.members[id]; !still {
			add(id, events.ChangeLeft)
		}
	}
	return all
}
