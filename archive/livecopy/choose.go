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
	same  relation = iota // the archive destination's newest state equals the replica's state
	ahead                 // the archive destination has a later state of the replica's history, or no replica exists yet
	// behind means that an archive comes from the same cluster as the replica but has nothing newer to offer.
	// Either it ends before the replica's position, or its last commit was discarded by the cluster.
	behind
	unrelated // the destination holds a different history than the replica, such as another cluster's
)

// answer is the result of polling one archive destination for its newest state.
type answer struct {
	// began is the start time of the poll that this answer describes. It is zero until the destination's first
	// poll has finished or timed out.
	began time.Time
	head  restore.Head
	// unconfirmed is how out of date the result of polling the archive may be. For example, 4s means that
	// commits archived in the four seconds before the poll may be missing from the result. See
	// [restore.Trail.Poll].
	unconfirmed time.Duration
	// continues matters only if the destination holds a Litestream backup. It reports whether that is still the
	// backup from which the local replica was built, rather than a reinitialized or different one.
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

// superseded reports whether the archive that was polled is obsolete, given the newest known state of the
// database. It is obsolete if that state comes from a different cluster, or if the archive's last commit was
// lost when a later epoch began.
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

// candidates returns the indexes of the archives from which the replica may be updated, best first. The later
// ones are fallbacks in case the best cannot be read.
//
// The replica never moves back to an older state of its own cluster. It may switch to an archive with unrelated
// data, such as another cluster's, in two cases:
//   - [restore.Head.Compare] ranks the archive as newer than the replica. Of two clusters, the one that started
//     archiving its latest epoch more recently counts as newer.
//   - All archives have responded, and all are unrelated to the replica. This happens, for example, when the
//     operator configures another archive.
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
	// errs holds an error or nil for each store that holds the archive. Lagging behind the replica counts as an
	// error only if none of the stores is at the replica's position.
	errs     []error
	complete bool // the latest poll of every destination succeeded
	// current says how fresh the replica is: it has every commit that was archived before this time. It is zero
	// if unknown.
	current time.Time
}

// assess determines how fresh the replica is, from the latest poll of each store that holds the archive. Call
// it after updating the replica, and pass the time of the replica's last commit if known.
//
// Freshness can be determined only if the replica has caught up. Some store must be at the replica's position,
// and no store may have an update for it.
//
// If all polls succeeded, the replica is as fresh as the stalest poll result.
//
// If a poll failed, that store may have newer commits. The replica then counts as fresh only up to its last
// commit. The reported lag of an idle database therefore grows until every store responds again.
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
