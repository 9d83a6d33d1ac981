package replication

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// ErrMajority is wrapped by [Recover] if a quorum of the voters is reachable, so no recovery is needed.
var ErrMajority = errors.New("a majority of the voters is reachable, so no recovery is needed")

// SurveyedNode describes one cluster member, as [Recover] found it when it queried the members.
type SurveyedNode struct {
	ID, Name, Address string
	Voter             bool
	Self              bool                      // the node being recovered
	Err               error                     // set if the node did not respond
	Databases         map[string]quorum.LastTxn // set if the node responded
	epoch             uint64
}

// Survey describes the members of a cluster before a recovery.
type Survey struct {
	Cluster   string
	Databases []string
	Nodes     []SurveyedNode // this node first, then by name
}

// Ahead returns the names of the nodes that are ahead of this node in at least one database.
func (s Survey) Ahead() []string {
	var names []string
	for _, other := range s.Nodes[1:] {
		for db, has := range other.Databases {
			if ahead(has, s.Nodes[0].Databases[db]) && !slices.Contains(names, other.Name) {
				names = append(names, other.Name)
			}
		}
	}
	return names
}

// hasQuorum reports whether a majority of the voters responded to the survey, counting this node as responding.
func (s Survey) hasQuorum() bool {
	voters, responding := 0, 0
	for _, n := range s.Nodes {
		if n.Voter {
			voters++
			if n.Err == nil {
				responding++
			}
		}
	}
	return majority.Of(voters).Reached(responding)
}

// Recover makes the node in dataDir the only member of a cluster that has permanently lost its quorum. The node
// must not be running. Commits that only other nodes have are lost from the cluster. Recover therefore first
// passes a survey of the members to the confirm callback, and proceeds only if the callback returns nil.
//
// When Recover returns nil, the change is durable and the node can be started. Members that come back rejoin
// automatically and quarantine their extra commits.
//
// If a majority of the voters is reachable, counting this node, Recover returns an error that wraps
// [ErrMajority]. Starting the node normally is then enough to restore the quorum.
func Recover(ctx context.Context, dataDir string, logger *slog.Logger, confirm func(Survey) error) (err error) {
	r, err := cluster.OpenRecovery(ctx, dataDir, logger)
	if err != nil {
		return err
	}
	defer closeAndJoinError(r, &err)
	survey, err := surveyMembers(ctx, r, dataDir, logger)
	if err != nil {
		return err
	}
	if survey.hasQuorum() {
		return fmt.Errorf("%w; start this node instead", ErrMajority)
	}
	if err := confirm(survey); err != nil {
		return err
	}
	floor := uint64(0)
	for _, n := range survey.Nodes {
		floor = max(floor, n.epoch)
		for _, s := range n.Databases {
			floor = max(floor, uint64(s.Epoch))
		}
	}
	return r.GoOnAlone(floor)
}

func closeAndJoinError(c io.Closer, err *error) { *err = errors.Join(*err, c.Close()) }

// surveyMembers collects the log positions and the highest known epoch of each member.
func surveyMembers(ctx context.Context, r *cluster.Recovery, dataDir string, logger *slog.Logger) (s Survey, err error) {
	log, err := txlog.Open(filepath.Join(dataDir, "log"), txlog.Options{Logger: logger})
	if err != nil {
		return s, err
	}
	defer closeAndJoinError(log, &err)
	state := r.State()
	s.Cluster, s.Databases = state.ClusterID, state.Databases
	voters := r.Voters()
	for _, m := range state.Members() {
		s.Nodes = append(s.Nodes, SurveyedNode{
			ID: m.ID, Name: m.Name, Address: m.Address, Voter: slices.Contains(voters, m.ID), Self: m.ID == r.Self(),
		})
	}
	slices.SortStableFunc(s.Nodes, func(a, b SurveyedNode) int {
		if a.Self != b.Self {
			if a.Self {
				return -1
			}
			return 1
		}
		return strings.Compare(a.Name, b.Name)
	})
	s.Nodes[0].Databases, s.Nodes[0].epoch = lastTxns(log), r.Promised()
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	var requests sync.WaitGroup
	for i := range s.Nodes[1:] {
		n := &s.Nodes[i+1]
		requests.Go(func() {
			answer, err := quorum.Query(ctx, r, n.ID, quorum.Request{Survey: true}, nil)
			n.Databases, n.epoch, n.Err = answer.Databases, answer.Epoch, err
		})
	}
	requests.Wait()
	return s, nil
}
