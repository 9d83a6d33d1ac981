// Package replication finds out what the nodes of a cluster have: for a primary that lacks a database, and
// for a recovery by hand, when most of them are gone for good.
package replication

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Others asks the other nodes of a cluster.
type Others struct{ *role.Roles }

// ahead tells whether a node has more than another.
func ahead(s, of quorum.Standing) bool {
	return s.Epoch > of.Epoch || s.Epoch == of.Epoch && s.TXID > of.TXID
}

// Inventory returns what this node has.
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

// surveyTime bounds how long an answer of another node is waited for.
const surveyTime = 5 * time.Second

// standings asks all other nodes that answer what they have.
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
