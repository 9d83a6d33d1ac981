package livecopy

import (
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
)

// This file decides which archive destination to follow and how fresh the replica is. It does no I/O.

// relation says how the newest database state in an archive destination relates to the local replica.
type relation int

const (
	same relation = iota // the archive destination's newest state equals the replica's state
	// ahead means that the archive destination is newer than the replica, or that no replica exists yet. A
	// newer destination may lack commits that the replica has, if a failover discarded them.
	ahead
	// The behind value means that the archive destination is older than the replica, and both come from the
	// same cluster. This includes a destination whose last commit was lost in a failover, if the replica's
	// state is from after that failover.
	behind
	unrelated // the destination holds a different history than the replica, such as another cluster's
)

// answer is the result of polling one archive destination for its newest state.
type answer struct {
	// When this poll of the archive started. It is zero if no poll has finished or timed out yet.
	began time.Time
	head  restore.Head
	// A poll that guesses file names instead of listing them can miss the newest commits. The result is only
	// known to include commits archived before the time (began - unconfirmed).
	unconfirmed time.Duration
	// The continues field applies only if the destination holds a Litestream backup. It is true if the replica
	// was built from that same backup, so that updates can continue from it.
	continues bool
	err       error
}

// ok reports whether a poll of the archive has finished and succeeded.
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

// answer.superseded reports whether the polled destination holds an obsolete history. The newest parameter must
// be a more recent state of the database. The history is obsolete if that state belongs to a different cluster,
// or follows a failover that discarded the destination's last commit.
func (a answer) superseded(newest restore.Head) bool {
	return newest.OtherCluster(a.head) || newest.Abandons(a.head)
}

// rank returns the indexes of the successful poll results, newest database state first. On a tie, the archive
// destination that is listed first wins, as in a restore.
func rank(answers []answer) (order []int) {
	for i, a := range answers {
		if a.ok() {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(i, j int) int { return answers[j].head.Compare(answers[i].head) })
	return order
}

// candidates returns the indexes of the archive destinations from which the replica may be updated, best first.
// It omits destinations that are behind the replica.
//
// A destination with unrelated data, such as another cluster's, can qualify in two cases:
//   - It outranks the replica in [restore.Head.Compare], for example because its cluster began archiving more
//     recently.
//   - All destinations hold unrelated data, for example because the operator configured a different archive.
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

// assessment says how fresh the replica is and which archive destinations have problems, based on the latest
// poll of each destination.
type assessment struct {
	// The errs field holds an error or nil for each archive destination. A destination that merely lags behind
	// the replica gets no error if another destination is at the replica's position. A destination on an
	// abandoned timeline still gets an error.
	errs     []error
	complete bool // the latest poll of every destination succeeded
	// The replica has every commit that was archived before this time. The time is zero if unknown.
	current time.Time
}

// assess computes the replica's freshness: a time before which no archived commit is missing from the replica.
// The freshness is unknown until the replica has caught up.
//
// Call assess after updating the replica. The committed parameter is the time of the replica's last commit, if
// known. That time serves as the freshness while any store cannot be polled, because such a store may hold
// newer commits.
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
