// Package majority holds the quorum arithmetic of elections, leases, commits and status reports. Safety rests
// on one property: any two quorums of the same voters share a voter.
//
// The package only counts. Callers decide which voters respond, and count each voter once.
package majority

import (
	"cmp"
	"slices"
)

// Quorum is the majority rule for a number of voters.
type Quorum struct{ voters int }

// Of returns the rule for the given number of voters, including witnesses and the archive voter.
func Of(voters int) Quorum { return Quorum{voters} }

// Size returns the number of voters in the smallest quorum. It is at least 1, so an empty set of voters never
// has a quorum.
func (q Quorum) Size() int { return q.voters/2 + 1 }

// Reached reports whether n voters form a quorum.
func (q Quorum) Reached(n int) bool { return n >= q.Size() }

// Spare returns how many of n voters may fail before the rest are no longer a quorum. The result is negative
// if n is already too few.
func (q Quorum) Spare(n int) int { return n - q.Size() }

// Blocking returns the size of the smallest set that shares a voter with every quorum. For an even number of
// voters, that set is not a quorum itself.
func (q Quorum) Blocking() int { return q.voters - q.Size() + 1 }

// Highest returns the highest value that a quorum has reached, given at most one value per voter. It returns
// the zero value if there are too few values. It sorts values in place.
func Highest[T cmp.Ordered](q Quorum, values []T) T {
	if !q.Reached(len(values)) {
		var none T
		return none
	}
	slices.Sort(values)
	return values[len(values)-q.Size()]
}
