package voter

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/node/api"
)

// In a cluster of two hosts, the archive's object store can act as third voter. If both hosts are alive and the
// store is reachable, the status must report that the cluster tolerates one host failure. Otherwise it must
// report that none is tolerated.
func TestVoting(t *testing.T) {
	for name, c := range map[string]struct {
		vote cluster.ArchiveVote
		both bool
		want api.ArchiveVote
	}{
		"at rest":                   {cluster.ArchiveVote{}, true, api.ArchiveVote{State: api.VoteReady, MayFail: 1}},
		"one host":                  {cluster.ArchiveVote{Needed: true}, false, api.ArchiveVote{State: api.VoteNeeded}},
		"one host, not noticed yet": {cluster.ArchiveVote{}, false, api.ArchiveVote{State: api.VoteReady}},
		"no answer":                 {cluster.ArchiveVote{Silent: time.Minute}, true, api.ArchiveVote{State: api.VoteUnreachable}},
		"no record":                 {cluster.ArchiveVote{Err: errors.Join(archivevoter.ErrLost)}, true, api.ArchiveVote{State: api.VoteUnreachable}},
	} {
		if got := votingStatus(c.vote, c.both); *got != c.want {
			t.Errorf("%s: %+v, want %+v", name, *got, c.want)
		}
	}
}
