package rpc_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
)

// When a connection is replaced, its pending call completes, later calls use the new connection, and the
// old one is then closed.
func TestRenew(t *testing.T) {
	token := secure.NewToken()
	a, b := newNode(t, token, "a", "127.0.0.1:0"), newNode(t, token, "b", "127.0.0.1:0")
	var dialled []net.Conn
	client := rpc.NewClient(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := rpc.MuxDialer(a.Mux)(ctx, address)
		dialled = append(dialled, conn) // no lock needed: dials never overlap
		return conn, err
	})
	defer client.Close()
	begun, answer := make(chan struct{}), make(chan struct{})
	b.server.Handle("slow", func(context.Context, string, []byte) (any, error) {
		close(begun)
		<-answer
		return greeting{"at last"}, nil
	})
	b.server.Handle("greet", handleGreet)
	ctx := within(t, 60*time.Second)
	slow := make(chan error, 1)
	go func() { slow <- client.Call(ctx, b.address(), "slow", greeting{}, nil) }()
	<-begun
	client.Renew(func(net.Conn) bool { return false })
	if err := client.Call(ctx, b.address(), "greet", greeting{}, nil); err != nil || len(dialled) != 1 {
		t.Fatalf("nothing is outdated: %v, %d connections", err, len(dialled))
	}
	client.Renew(func(conn net.Conn) bool { return conn == dialled[0] })
	if err := client.Call(ctx, b.address(), "greet", greeting{}, nil); err != nil || len(dialled) != 2 {
		t.Fatalf("the first is outdated: %v, %d connections", err, len(dialled))
	}
	close(answer)
	if err := <-slow; err != nil {
		t.Errorf("the call that was under way: %v", err)
	}
	// SetPeerTimeout fails once the connection is closed, so this loop waits for the close.
	for dialled[0].(*mux.Conn).SetPeerTimeout(time.Second) == nil {
		if ctx.Err() != nil {
			t.Fatal("the old connection stays open")
		}
		time.Sleep(time.Millisecond)
	}
	if err := client.Call(ctx, b.address(), "greet", greeting{}, nil); err != nil || len(dialled) != 2 {
		t.Errorf("afterwards: %v, %d connections", err, len(dialled))
	}
}

// A subscription moves to the new connection instead of keeping the outdated one open.
func TestRenewRestartsSubscription(t *testing.T) {
	token := secure.NewToken()
	a, b := newNode(t, token, "a", "127.0.0.1:0"), newNode(t, token, "b", "127.0.0.1:0")
	client := rpc.NewClient(rpc.MuxDialer(a.Mux))
	defer client.Close()
	ended := make(chan struct{}, 2)
	b.server.Handle("watch", func(ctx context.Context, _ string, _ []byte) (any, error) {
		return rpc.Parts(func(yield func(any, error) bool) {
			yield(greeting{}, nil)
			<-ctx.Done()
			ended <- struct{}{}
		}), nil
	})
	parts, result := make(chan struct{}, 2), make(chan error, 1)
	ctx := within(t, 20*time.Second)
	go func() {
		result <- client.Subscribe(ctx, b.address(), "watch", greeting{}, func([]byte) { parts <- struct{}{} })
	}()
	await := func(what string, c chan struct{}) {
		t.Helper()
		select {
		case <-c:
		case err := <-result:
			t.Fatalf("wait for %s: the subscription ended: %v", what, err)
		}
	}
	await("the first part", parts)
	client.Renew(func(net.Conn) bool { return true })
	await("the old connection to close", ended)
	await("a part on the new connection", parts)
}
