package replication

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Peers queries the other nodes of the cluster for the databases they have, and fetches from them or hands
// over to them.
type Others struct{ *role.Roles }

// ahead reports whether s is later than other, comparing epochs first and then TXIDs.
func ahead(s, of quorum.Standing) bool {
	return s.Epoch > of.Epoch || s.Epoch == of.Epoch && s.TXID > of.TXID
}

// Inventory describes the databases that this node has.
func (o *Others) Inventory(ctx context.Context) quorum.Inventory {
	return quorum.Inventory{
		Epoch: max(o.Cluster.Promised(), o.Cluster.State().Epoch), Databases: standingOf(o.Shared.TXLog),
		Files: o.Databases.Unadopted(ctx), Lacks: o.Databases.WithoutReplica(), Used: o.Databases.UnregisteredWritable(ctx),
	}
}

func standingOf(log *txlog.Log) map[string]quorum.Standing {
	all := map[string]quorum.Standing{}
	for _, name := range log.Databases() {
		if h, ok := log.LastHeader(name); ok {
			all[name] = quorum.Standing{TXID: h.Post.TXID, Epoch: h.Post.Epoch, At: h.Time}
		}
	}
	return all
}

// surveyTimeout limits how long to wait for the other nodes' inventories.
const surveyTime = 5 * time.Second

// inventories requests the inventory of every other live node. It returns the responses by node ID and
// omits nodes that did not respond.
func (o *Others) standings(ctx context.Context) map[string]quorum.Inventory {
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	var (
		mu     sync.Mutex
		all    = map[string]quorum.Inventory{}
		asking sync.WaitGroup
	)
	for id := range o.Cluster.State().Nodes {
		if id == o.Cluster.Self() || !o.Cluster.Alive(id) {
			continue
		}
		asking.Go(func() {
			answer, err := quorum.Ask(ctx, o.Cluster, id, quorum.Question{Survey: true}, nil)
			if err != nil {
				o.Shared.Logger.Debug("ask a node for its databases", "node", id, "error", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all[id] = answer.Inventory
		})
	}
	asking.Wait()
	return all
}
