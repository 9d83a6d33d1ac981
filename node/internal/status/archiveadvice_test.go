package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

func TestArchiveRemedyNamesOnlyStepsThatCanHelp(t *testing.T) {
	for name, tt := range map[string]struct {
		failover, paused bool
		cannotArchive    []string
		wantEnd          string
	}{
		"no flag":                    {wantEnd: "run lsnode switchover; --archive-failover does that automatically"},
		"flag":                       {failover: true, wantEnd: "the primary role moves automatically"},
		"flag during a pause":        {failover: true, paused: true, wantEnd: "run lsnode switchover"},
		"no host reaches the store":  {cannotArchive: []string{"n2", "n3"}, wantEnd: "access to it, and " + archiveRemedy},
		"flag, and no host is abler": {failover: true, cannotArchive: []string{"n2", "n3"}, wantEnd: "access to it, and " + archiveRemedy},
	} {
		st := healthyStatuses()["n1"]
		st.Archive.State, st.Settings = api.ArchiveFailing, &api.Settings{CannotArchive: tt.cannotArchive}
		facts := Facts{Config: &config.Config{}}
		if tt.failover {
			facts.Config.ArchiveFailover = time.Minute
		}
		if tt.paused {
			st.Paused = &api.Pause{}
		}
		if remedy := Assess(*st, facts).Problems[0].Remedy; !strings.HasSuffix(remedy, tt.wantEnd) {
			t.Errorf("%s: the remedy is %q, want the end %q", name, remedy, tt.wantEnd)
		}
	}
}

func TestFailingArchiveThatVotesHasOneErrorAmongTheProblems(t *testing.T) {
	for _, state := range []api.ArchiveState{api.ArchiveOK, api.ArchiveFailing} {
		st := healthyStatuses()["n1"]
		st.Archive.Vote = &api.ArchiveVote{State: api.VoteUnreachable, Error: "get: refused"}
		if st.Archive.State = state; state == api.ArchiveFailing {
			st.Archive.Reason = "put: refused"
		}
		problems := Assess(*st, Facts{}).Problems
		if count := strings.Count(fmt.Sprint(problems), "refused"); count != 1 {
			t.Errorf("the archive is %s, and %d errors appear in %v", state, count, problems)
		}
	}
}
