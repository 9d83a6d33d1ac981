package voter

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/node/api"
)

func TestStateOfVotingArchive(t *testing.T) {
	for name, c := range map[string]struct {
		vote cluster.ArchiveVote
		want api.VoteState
	}{
		"at rest":   {cluster.ArchiveVote{}, api.VoteReady},
		"one host":  {cluster.ArchiveVote{Needed: true}, api.VoteNeeded},
		"no answer": {cluster.ArchiveVote{Needed: true, Silent: time.Minute}, api.VoteUnreachable},
		"no record": {cluster.ArchiveVote{Err: errors.Join(archivevoter.ErrLost)}, api.VoteUnreachable},
	} {
		if got := votingState(c.vote); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
