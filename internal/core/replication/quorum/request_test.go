package quorum

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// end is where the log of the database "app" ends in these tests.
var end = dbtest.At(3, 7)

// connect returns a client connected to server through an in-memory pipe.
func connect(t *testing.T, server *rpc.Server) *rpc.Client {
	client := rpc.NewClient(func(context.Context, string) (net.Conn, error) {
		here, there := net.Pipe()
		go server.Serve(t.Context(), there, "primary")
		return here, nil
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// follower starts a node that follows the primary of epoch 3. It returns an RPC client for that node. It also
// returns the node's Gate, with which a test can make the node reject an old primary.
func follower(t *testing.T) (*rpc.Client, *dbfile.Gate) {
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, log.Close()) })
	testenv.Must(t, log.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Post: end}))
	cluster := &state.State{Databases: []string{"app"}}
	a := &Responder{
		Shared: &dbfile.Shared{TXLog: log, Gate: dbfile.NewGate()},
		Ends:   EndsOf(log, func() *state.State { return cluster }),
		OnHeartbeat: func(_ string, q Request) func(*Ends, *Response) {
			if q.Epoch != 3 {
				return nil
			}
			return func(*Ends, *Response) {}
		},
		Inventory: func(context.Context) Inventory { return Inventory{Epoch: 3, Lacks: []string{"app"}} },
	}
	server := rpc.NewServer(slog.New(slog.DiscardHandler))
	a.Handle(server)
	return connect(t, server), a.Shared.Gate
}

func TestAnswers(t *testing.T) {
	client, gate := follower(t)
	ends := positionMap{"app": end}
	for what, c := range map[string]struct {
		q    Request
		want Response
	}{
		"a sync":              {Request{Epoch: 3, Await: positionMap{"app": dbtest.At(3, 5)}}, Response{Positions: ends}},
		"a switchover":        {Request{Await: positionMap{"app": dbtest.At(2, 9)}}, Response{Positions: ends}},
		"a survey":            {Request{Survey: true}, Response{Inventory: Inventory{Epoch: 3, Lacks: []string{"app"}}}},
		"an equal heartbeat":  {Request{Epoch: 3, Heartbeat: &Heartbeat{Digest: digest(ends)}}, Response{Equal: true}},
		"another heartbeat":   {Request{Epoch: 3, Heartbeat: &Heartbeat{}}, Response{Positions: ends}},
		"of another primary ": {Request{Epoch: 4, Heartbeat: &Heartbeat{Digest: digest(ends)}}, Response{}},
	} {
		got, err := Query(t.Context(), client, "n", c.q, nil)
		if got.Clock = 0; err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, %v; want %+v", what, got, err, c.want)
		}
	}
	_, err := Query(t.Context(), client, "n", Request{Epoch: 3, Await: positionMap{"app": dbtest.At(2, 9)}}, nil)
	if rpc.Code(err) != rpc.CodeBadRequest {
		t.Errorf("a position of an earlier epoch is acknowledged: %v", err)
	}
	gate.Promise(4)
	for _, q := range []Request{{Epoch: 3, Await: ends}, {Epoch: 3, Await: ends, More: 2}, {Epoch: 3, Heartbeat: &Heartbeat{}}} {
		if got, err := Query(t.Context(), client, "n", q, nil); err == nil || !strings.Contains(err.Error(), "promised") {
			t.Errorf("after a promise to epoch 4, %+v is answered by %+v, %v", q, got, err)
		}
	}
}

// A response with a malformed position is an error and yields no positions.
func TestRubbishIsNoAnswer(t *testing.T) {
	server := rpc.NewServer(slog.New(slog.DiscardHandler))
	server.Handle(Method, func(context.Context, string, []byte) (any, error) {
		return json.RawMessage(`{"positions":{"app":"rubbish"}}`), nil
	})
	got, err := Query(t.Context(), connect(t, server), "n", Request{Epoch: 3, Heartbeat: &Heartbeat{}}, nil)
	if err == nil || len(got.Positions) != 0 {
		t.Errorf("got %+v, %v; want an error", got, err)
	}
}
