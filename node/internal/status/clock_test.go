package status

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestOnlyAnUndecidedJumpOfAnArchivingPrimarysClockIsAProblem(t *testing.T) {
	jump := errors.New("an hour ahead")
	for name, c := range map[string]struct {
		node    string
		archive api.ArchiveState
		jump    error
		problem bool
	}{
		"no other clock":      {"n1", api.ArchiveOK, jump, true},
		"other clocks decide": {"n1", api.ArchiveOK, nil, false},
		"no archive":          {"n1", api.ArchiveOff, jump, false},
		"follower":            {"n2", api.ArchiveOK, jump, false},
	} {
		observed := healthyStatuses()[c.node]
		observed.Clock, observed.Archive.State = jump.Error(), c.archive
		st := Assess(*observed, Facts{ClockJump: c.jump})
		problem, notice := strings.Contains(fmt.Sprint(st.Problems), "restart lsnode"), strings.Contains(fmt.Sprint(st.Notices), "CLOCK")
		if problem != c.problem || notice == c.problem {
			t.Errorf("%s: problems %v, notices %v", name, st.Problems, st.Notices)
		}
	}
}
