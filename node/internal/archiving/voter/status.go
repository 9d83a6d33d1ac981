package voter

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// Wish says once for each start what the configuration wishes, until the cluster has heard it.
func (v *Archive) Wish(ctx context.Context) {
	if v.Config.ArchiveVotes == nil {
		return
	}
	for last := ""; ; {
		err := v.Cluster.SetArchiveVotes(ctx, *v.Config.ArchiveVotes)
		if err == nil {
			return
		}
		if text := err.Error(); text != last && ctx.Err() == nil {
			v.Shared.Logger.Info("the archive's vote is not changed yet", "wanted", *v.Config.ArchiveVotes, "reason", err)
			last = text
		}
		if !backoff.Sleep(ctx, wishAgain) {
			return
		}
	}
}

// Status describes the archive as a voter, as this node knows it; nil: there is nothing to say.
func (v *Archive) Status(a api.Archive) *api.ArchiveVote {
	if v.Config.Archive == "" {
		return nil
	}
	vote, hosts := v.Cluster.ArchiveVote(), v.Cluster.VotingHosts()
	able, alive, witness := 0, 0, false // which has the third vote already
	for _, m := range v.Cluster.State().Nodes {
		witness = witness || m.Witness
		if !m.Nonvoter {
			able++
		}
	}
	for _, id := range hosts {
		if id == v.Cluster.Self() || v.Cluster.Alive(id) {
			alive++
		}
	}
	s := &api.ArchiveVote{}
	switch {
	case vote.Votes:
		if archivingState(a) == api.ArchiveFailing {
			vote.Silent = max(vote.Silent, unanswered+1)
		}
		s = voting(vote, alive == len(hosts) && len(hosts) == 2)
	case vote.Wanted && len(hosts) > 2:
		s.State, s.MayFail = api.VoteUnneeded, max(0, alive-len(hosts)/2-1)
	case vote.Wanted:
		s.State = api.VoteWaiting
	case able == 2 && !witness && config.MayVote(v.Config.Archive) == nil:
		s.State = api.VotePossible
	default:
		return nil
	}
	if vote.Err != nil {
		s.Error = vote.Err.Error()
	}
	return s
}

// voting describes an archive that votes. both says that both hosts are alive.
func voting(vote cluster.ArchiveVote, both bool) *api.ArchiveVote {
	s := &api.ArchiveVote{State: api.VoteReady}
	if vote.Needed {
		s.State = api.VoteNeeded
	}
	switch {
	case vote.Silent > unanswered || errors.Is(vote.Err, archivevoter.ErrLost):
		s.State = api.VoteUnreachable
	case !vote.Needed && both:
		s.MayFail = 1
	}
	return s
}

// unanswered is how long a request for the archive's vote may take before it counts as out of reach.
const unanswered = 5 * time.Second

// archivingState is that of the place which votes.
func archivingState(a api.Archive) api.ArchiveState {
	if len(a.Places) > 0 {
		return a.Places[0].State
	}
	return a.State
}

// wishAgain is how often that is tried.
const wishAgain = 2 * time.Second
