package voter

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// ApplyConfig applies this node's --archive-votes setting, if any, to the whole cluster. It is called once per
// start and retries until it succeeds or ctx is done.
func (v *Archive) ApplyConfig(ctx context.Context) {
	if v.Config.ArchiveVotes == nil {
		return
	}
	for last := ""; ; {
		err := v.Cluster.SetArchiveVotes(ctx, *v.Config.ArchiveVotes)
		if err == nil {
			return
		}
		if text := err.Error(); text != last && ctx.Err() == nil {
			v.Logger.Info("the archive voter setting is not applied yet", "wanted", *v.Config.ArchiveVotes, "reason", err)
			last = text
		}
		if !backoff.Sleep(ctx, configRetryInterval) {
			return
		}
	}
}

// Status reports whether the archive's object store votes in elections, so that a two-host cluster can survive
// the loss of one host. It returns nil if there is nothing to report: the store's vote is neither enabled nor
// worth suggesting for this cluster.
func (v *Archive) Status(a api.Archive) *api.ArchiveVote {
	// A read replica never uses the vote, and may have no access to the archive. The hosts report if it fails.
	if v.Cluster.ArchiveVote().Votes && v.Cluster.State().Nodes[v.Cluster.Self()].Nonvoter && archivingState(a) != api.ArchiveFailing {
		return &api.ArchiveVote{State: api.VoteReady}
	}
	if v.Destination() == "" {
		return nil
	}
	vote, hosts := v.Cluster.ArchiveVote(), v.Cluster.VotingHosts()
	// A cluster with two voters loses its majority if either fails. For such a cluster without a witness, the
	// status can suggest the archive's object store as a third voter. Count the nodes that may vote, to detect
	// that case.
	able, witness := 0, false
	for _, m := range v.Cluster.State().Nodes {
		witness = witness || m.Witness
		if !m.Nonvoter {
			able++
		}
	}
	s := &api.ArchiveVote{}
	switch {
	case vote.Votes:
		if archivingState(a) == api.ArchiveFailing {
			vote.Silent = max(vote.Silent, unreachableAfter+1)
		}
		s.State = votingState(vote)
	case vote.Wanted && len(hosts) > 2:
		s.State = api.VoteUnneeded
	case vote.Wanted:
		s.State = api.VoteWaiting
	case able == 2 && !witness && config.MayVote(v.Destination()) == nil:
		s.State = api.VotePossible
	default:
		return nil
	}
	if vote.Err != nil {
		s.Error = vote.Err.Error()
	}
	return s
}

// Available reports whether the archive is a voter that is not known to be failing.
func (v *Archive) Available() bool {
	vote := v.Cluster.ArchiveVote()
	return vote.Votes && votingState(vote) != api.VoteUnreachable
}

// votingState returns the state of an archive that is a voter.
func votingState(vote cluster.ArchiveVote) api.VoteState {
	switch {
	case vote.Silent > unreachableAfter || errors.Is(vote.Err, archivevoter.ErrLost):
		return api.VoteUnreachable
	case vote.Needed:
		return api.VoteNeeded
	}
	return api.VoteReady
}

// unreachableAfter is how long the archive voter may fail to respond before it is reported as unreachable.
const unreachableAfter = 5 * time.Second

// archivingState returns the health of the first archive destination, the only one that a two-host cluster uses
// as its tiebreaker.
func archivingState(a api.Archive) api.ArchiveState {
	if len(a.Places) > 0 {
		return a.Places[0].State
	}
	return a.State
}

// configRetryInterval is the delay between attempts in [Archive.ApplyConfig].
const configRetryInterval = 2 * time.Second
