package cluster

import (
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

// Errors that callers can test with [errors.Is]. Packages member and state document them. They can also be
// detected in an error from a remote node, except for ErrUpgrade, ErrNoToken, ErrTokenRefused and ErrNotFresh.
var (
	ErrNoPrimary    = member.ErrNoPrimary
	ErrUnknownNode  = member.ErrUnknownNode
	ErrNameTaken    = member.ErrNameTaken
	ErrStaleEpoch   = member.ErrStaleEpoch
	ErrNotVoter     = member.ErrNotVoter
	ErrNotCaughtUp  = member.ErrNotCaughtUp
	ErrUnreachable  = member.ErrUnreachable
	ErrSoleVoter    = member.ErrSoleVoter
	ErrIsPrimary    = member.ErrIsPrimary
	ErrRemoved      = member.ErrRemoved
	ErrDropped      = member.ErrDropped
	ErrTwin         = member.ErrTwin
	ErrUpgrade      = member.ErrUpgrade
	ErrNoToken      = member.ErrNoToken
	ErrTokenRefused = member.ErrTokenRefused
	ErrNotFresh     = member.ErrNotFresh
	ErrInvalid      = member.ErrInvalid
	ErrRotating     = state.ErrRotating
)
