package livecopy

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// This file decides which archive destination to follow and how fresh the replica is. It does no I/O.

// relation says how the newest database state in an archive destination relates to the local replica.
type relation int

const (
	same relation = iota // the archive destination's newest state equals the replica's state
	// The archive destination is newer than the replica, or no replica exists yet. "Newer" does not imply that
	// the destination has all of the replica's commits: a failover may have discarded some of them.
	ahead
	// The archive destination is older than the replica, and both come from the same cluster. A destination
	// also counts as older if it ends with a commit lost in a failover and the replica is from after that
	// failover.
	behind
	unrelated // the destination holds a different history than the replica, such as another cluster's
)

// answer is the result of polling one archive destination for its newest state.
type answer struct {
	// When this poll of the archive started. It is zero if no poll has finished or timed out yet.
	began time.Time
	head  restore.Head
	// This duration is the length of a blind spot that ends at the start of the poll. The poll may have missed
	// commits archived in that period, because it guessed file names instead of listing them.
	unconfirmed time.Duration
	// This field is true if the polled store holds the same Litestream backup that the replica was built from.
	// The replica can then be updated incrementally from that backup. The field is not used for lsnode
	// archives.
	continues bool
	err       error
}

// ErrDeleted means that the database that the replica follows was deleted.
var ErrDeleted = errors.New("the database was deleted")

// checkIncarnation returns an error unless a replica at the given position may be updated to head. A replica follows
// one incarnation of a name to its end, and never receives the rows of the next. No new replica is created for a
// deleted database.
func checkIncarnation(head restore.Head, replica walstream.Position) error {
	deleted := !head.Incarnation.Until.IsZero()
	switch {
	case replica.IsZero() && deleted:
		return fmt.Errorf("%w: %w; waiting for a new database with its name", restore.ErrNoDatabase, ErrDeleted)
	case replica.IsZero():
		return nil
	case replica.Compare(head.Incarnation.After) <= 0, deleted && head.Is(replica):
		return fmt.Errorf("%w; the replica keeps its last state; to follow a new database with this name, "+
			"stop the command and remove the replica", ErrDeleted)
	}
	return nil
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

// The superseded method reports whether the archive destination polled in a holds an obsolete history. The
// argument must be a more recent state of the database. The result is true in two cases:
//   - The argument belongs to a different cluster.
//   - The argument comes after a failover that discarded the destination's last commit.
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

// The candidates function returns the indexes of the archive destinations from which the replica may be
// updated, best first. It omits destinations that are behind the replica.
//
// The replica can switch to unrelated data, such as another cluster's, in two cases:
//   - That data is newer than the replica according to [restore.Head.Compare]. For example, its cluster began
//     archiving more recently.
//   - All destinations hold unrelated data. For example, the operator configured a different archive.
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
	// The errs field holds each archive destination's problem, or nil if it has none. Lagging behind the
	// replica is not a problem as long as another destination is at the replica's position. Being on an
	// abandoned timeline still is.
	errs     []error
	complete bool // the latest poll of every destination succeeded
	// The replica has every commit that was archived before this time. The time is zero if unknown.
	current time.Time
}

// The assess function computes the replica's freshness, a time T such that the replica has every commit
// archived before T. T is unknown until the replica has caught up. Call assess after updating the replica.
//
// The committed parameter is the time of the replica's last commit, if known. If even one store cannot be
// polled, T falls back to that time, because the store may hold newer commits.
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
