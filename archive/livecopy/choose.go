package livecopy

import (
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

// This file decides which destination to follow and how fresh the replica is. It does no I/O.

// relation says how a destination's newest state relates to the replica.
type relation int

const (
	same      relation = iota // the destination's newest state is the replica's
	ahead                     // the destination has a newer state of the same cluster, or there is no replica
	behind                    // the destination has an older state of the same cluster, or one that the cluster has discarded
	unrelated                 // the destination holds a different history than the replica, such as another cluster's
)

// answer is the result of polling one destination.
type answer struct {
	began time.Time // when the poll started; zero if no poll has finished
	head  restore.Head
	// unconfirmed is the period before began in which head may lack archived commits; see [restore.Trail.Poll].
	unconfirmed time.Duration
	// continues reports whether a Litestream replica still holds the history that the replica follows.
	continues bool
	err       error
}

// ok reports whether the destination has returned its newest state.
func (a answer) ok() bool { return !a.began.IsZero() && a.err == nil }

// relate compares the destination's newest state with the replica's.
func (a answer) relate(replica restore.Head) relation {
	litestream := a.head.Position.Epoch == 0
	order := a.head.Compare(replica)
	switch {
	case replica.Position.IsZero():
		return ahead
	case a.head.OtherCluster(replica), litestream != (replica.Position.Epoch == 0),
		litestream && (!a.continues || order < 0):
		return unrelated
	case a.head.Is(replica.Position):
		return same
	case order > 0:
		return ahead
	case order < 0:
		return behind
	}
	return unrelated // the same epoch and TXID, but another checksum
}

// superseded reports whether the destination's history is obsolete, given the newest known state. It is
// obsolete if newest belongs to another cluster, or if the epoch of newest has discarded the destination's
// last commit.
func (a answer) superseded(newest restore.Head) bool {
	return newest.OtherCluster(a.head) || newest.Abandons(a.head)
}

// rank returns the indexes of the successful answers, newest state first. On a tie, the destination listed
// first wins, as in a restore.
func rank(answers []answer) (order []int) {
	for i, a := range answers {
		if a.ok() {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(i, j int) int { return answers[j].head.Compare(answers[i].head) })
	return order
}

// candidates returns the indexes of the destinations that the replica may follow, best first. The later ones
// serve as fallbacks if the best cannot be read.
//
// The replica never moves to an older state of its cluster. It moves to an unrelated history in two cases.
// Either that history is newer, or every destination has answered and none holds the replica's history. The
// second case means that the operator has configured another archive.
func candidates(answers []answer, replica restore.Head) (usable []int) {
	order := rank(answers)
	repointed := !slices.ContainsFunc(answers, func(a answer) bool { return !a.ok() || a.relate(replica) != unrelated })
	for _, i := range order {
		a := answers[i]
		switch r := a.relate(replica); {
		case r == behind, a.superseded(answers[order[0]].head):
		case r != unrelated, repointed, a.head.Compare(replica) > 0:
			usable = append(usable, i)
		}
	}
	return usable
}

// assessment says how fresh the replica is and which destinations have problems, based on one round of polls.
type assessment struct {
	// errs holds an error or nil for each destination. Lagging behind another destination is not an error.
	errs     []error
	complete bool // the latest poll of every destination succeeded
	// current is the time up to which the replica is known to have every archived commit; zero if unknown.
	current time.Time
}

// assess determines from the polls how fresh the replica is, after it has been updated. committed is the
// commit time of the replica's position, if known.
//
// Freshness requires that one destination's newest state is the replica's and that none has a newer one. If
// every destination has answered, the replica is then current as of the earliest time that a poll has
// confirmed. Otherwise the missing destination may have newer commits, and the one that answers may be stale.
// The only evidence is then the commit time, so the lag of an idle database grows until every destination
// answers again.
func assess(answers []answer, replica restore.Head, committed time.Time) assessment {
	s := assessment{errs: make([]error, len(answers)), complete: true}
	usable := candidates(answers, replica)
	var earliest time.Time
	held, outdated := false, false
	for i, a := range answers {
		if s.errs[i] = a.err; !a.ok() {
			s.complete = false
			continue
		}
		if at := a.began.Add(-a.unconfirmed); earliest.IsZero() || at.Before(earliest) {
			earliest = at
		}
		if a.relate(replica) == same {
			held = true
		} else if slices.Contains(usable, i) {
			outdated = true
		}
	}
	for i, a := range answers {
		if !a.ok() || slices.Contains(usable, i) {
			continue
		}
		switch r := a.relate(replica); {
		case r == unrelated, r == behind && a.superseded(replica):
			s.errs[i] = fmt.Errorf("%w: it holds a different or abandoned timeline, which ends at %s, "+
				"and the replica is at %s; %s",
				ErrBehind, a.head.Position, replica.Position, resetHint)
		case r == behind && !held:
			s.errs[i] = fmt.Errorf("%w: it ends at %s, and the replica is at %s; %s", ErrBehind, a.head.Position,
				replica.Position, resetHint)
		}
	}
	if held && !outdated {
		if s.current = committed; s.complete {
			s.current = earliest
		}
	}
	return s
}

const resetHint = "to follow this destination anyway, stop the command and remove the replica"
