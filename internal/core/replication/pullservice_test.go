package replication

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/pull"
)

func TestSlowReadReplicaDoesNotDelayAVotersCopy(t *testing.T) {
	t.Parallel()
	members := &state.State{Nodes: map[string]state.Node{"replica": {Nonvoter: true}, "voter": {}}}
	stalled := make(chan struct{})
	service, err := NewPullService(pull.ServerConfig{Log: struct{ pull.Log }{}, MaxRepairs: 1,
		Snapshot: func(ctx context.Context, db string) (*pull.Snapshot, error) {
			if db == "replica" {
				close(stalled)
				<-ctx.Done()
			}
			return nil, pull.ErrUnknownDatabase
		}}, func() *state.State { return members })
	testenv.Must(t, err)
	// Each node requests a database of its own name.
	start := func(node string) <-chan error {
		spool, err := pull.OpenSpool(t.TempDir(), node)
		testenv.Must(t, err)
		client := pull.NewClient(pull.ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return nil, err
			}
			go func() {
				defer listener.Close()
				if conn, err := listener.Accept(); err == nil {
					_ = service.Serve(ctx, conn, node) // the client sees the error too
				}
			}()
			return net.Dial("tcp", listener.Addr().String())
		}})
		result := make(chan error, 1)
		go func() {
			defer close(result)
			_, err := client.Repair(t.Context(), pull.Repair{Database: node, Spool: spool})
			result <- errors.Join(err, spool.Close())
		}()
		t.Cleanup(func() { <-result })
		return result
	}
	start("replica")
	dbtest.Within(t, stalled, "the replica's copy")
	if err := <-start("voter"); !errors.Is(err, pull.ErrUnknownDatabase) {
		t.Errorf("the voter's request did not reach the database: %v", err)
	}
}
