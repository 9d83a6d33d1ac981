package replication

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Peers asks the other nodes of the cluster which databases they have. It can fetch a database from one of
// them, or hand the primary role to one.
type Peers struct{ *role.Roles }

// ahead reports whether s is later than other, comparing epochs first and then TXIDs.
func ahead(s, other quorum.LastTxn) bool {
	return s.Epoch > other.Epoch || s.Epoch == other.Epoch && s.TXID > other.TXID
}

// Inventory describes the databases that this node has.
func (o *Peers) Inventory(ctx context.Context) quorum.Inventory {
	return quorum.Inventory{
		Epoch: max(o.Cluster.Promised(), o.Cluster.State().Epoch), Databases: lastTxns(o.Shared.TXLog),
		Files: o.Databases.Unadopted(ctx), Lacks: o.Databases.WithoutReplica(), Used: o.Databases.UnregisteredWritable(ctx),
	}
}

func lastTxns(log *txlog.Log) map[string]quorum.LastTxn {
	all := map[string]quorum.LastTxn{}
	for _, name := range log.Databases() {
		if h, ok := log.LastHeader(name); ok {
			all[name] = quorum.LastTxn{TXID: h.Post.TXID, Epoch: h.Post.Epoch, At: h.Time}
		}
	}
	return all
}

// surveyTimeout limits how long to wait for the other nodes to report which databases they have.
const surveyTimeout = 5 * time.Second

// ephemeralSurveyTimeout is the same limit for ephemeral replicas. They are asked because one may have the last
// intact replica of a database.
const ephemeralSurveyTimeout = time.Second

// inventories asks every other live node which database files and transaction logs it has. It returns the
// responses by node ID and omits nodes that did not respond.
func (o *Peers) inventories(ctx context.Context) map[string]quorum.Inventory {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	brief, cancelBrief := context.WithTimeout(ctx, ephemeralSurveyTimeout)
	defer cancelBrief()
	var (
		mu       sync.Mutex
		all      = map[string]quorum.Inventory{}
		requests sync.WaitGroup
	)
	for id, n := range o.Cluster.State().Nodes {
		if id == o.Cluster.Self() || !o.Cluster.Alive(id) {
			continue
		}
		requests.Go(func() {
			ctx := ctx
			if n.Ephemeral {
				ctx = brief
			}
			answer, err := quorum.Query(ctx, o.Cluster, id, quorum.Request{Survey: true}, nil)
			if err != nil {
				o.Shared.Logger.Debug("cannot list a node's databases", "node", id, "error", err)
				return
			}
			// A node may not have removed a deleted database yet. Its log says nothing about the next one.
			line := o.Cluster.State().Timeline()
			maps.DeleteFunc(answer.Inventory.Databases, func(name string, last quorum.LastTxn) bool {
				return line.IsDeleted(name, state.Position{Epoch: last.Epoch, TXID: last.TXID})
			})
			mu.Lock()
			defer mu.Unlock()
			all[id] = answer.Inventory
		})
	}
	requests.Wait()
	return all
}
