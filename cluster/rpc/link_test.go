package rpc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a dialer that creates in-memory pipes and sends their server ends to accept.
type pipes struct {
	accept chan net.Conn
}

func (p *pipes) dial(ctx context.Context, _ string) (net.Conn, error) {
	here, there := net.Pipe()
	select {
	case p.accept <- there:
		return here, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestPeerThatReadsNothing checks that every call returns at its deadline even if the peer never reads.
func TestPeerThatReadsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{accept: make(chan net.Conn, 1)}
		client := NewClient(p.dial)
		defer client.Close()
		var wg sync.WaitGroup
		for range 200 { // more than the write queue holds
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
				defer cancel()
				begin := time.Now()
				err := client.Call(ctx, "b", "x", nil, nil)
				if took := time.Since(begin); !errors.Is(err, context.DeadlineExceeded) || took != 200*time.Millisecond {
					t.Errorf("call: %v after %v", err, took)
				}
			})
		}
		wg.Wait()
		_ = (<-p.accept).Close()
	})
}

// TestDeadlineTravels checks that the method's context expires at the caller's deadline.
func TestDeadlineTravels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{accept: make(chan net.Conn, 1)}
		client := NewClient(p.dial)
		server := NewServer(slog.New(slog.DiscardHandler))
		begin := time.Now()
		server.Handle("hold", func(ctx context.Context, _ string, _ []byte) (any, error) {
			<-ctx.Done()
			if took := time.Since(begin); !errors.Is(ctx.Err(), context.DeadlineExceeded) || took != 300*time.Millisecond {
				t.Errorf("method: %v after %v", ctx.Err(), took)
			}
			return nil, ctx.Err()
		})
		var serving sync.WaitGroup
		defer serving.Wait()
		defer client.Close()
		serving.Go(func() { server.Serve(t.Context(), <-p.accept, "a") })
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if err := client.Call(ctx, "b", "hold", nil, nil); !errors.Is(err, context.DeadlineExceeded) && Code(err) != CodeInternal {
			t.Errorf("call: %v", err)
		}
		synctest.Wait()
	})
}

// No call fails while connections are replaced continuously.
func TestRenewUnderLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{accept: make(chan net.Conn)}
		client, server := NewClient(p.dial), NewServer(slog.New(slog.DiscardHandler))
		server.Handle("greet", func(context.Context, string, []byte) (any, error) {
			time.Sleep(time.Millisecond)
			return nil, nil
		})
		ctx, stop := context.WithCancel(t.Context())
		var others, calls sync.WaitGroup
		connections := 0
		others.Go(func() {
			for {
				select {
				case conn := <-p.accept:
					connections++
					others.Go(func() { server.Serve(ctx, conn, "a") })
				case <-ctx.Done():
					return
				}
			}
		})
		others.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(300 * time.Microsecond) {
				client.Renew(func(net.Conn) bool { return true })
			}
		})
		for range 4 {
			calls.Go(func() {
				for i := range 100 {
					if err := client.Call(ctx, "b", "greet", nil, nil); err != nil {
						t.Errorf("call %d: %v", i, err)
					}
				}
			})
		}
		calls.Wait()
		stop()
		others.Wait()
		_ = client.Close()
		if connections < 100 {
			t.Errorf("there were %d connections", connections)
		}
	})
}

// TestStrangeAnswers checks that a client ignores duplicate responses and responses to unknown calls.
// Invalid JSON fails the call, and a request frame from the server ends the connection.
func TestStrangeAnswers(t *testing.T) {
	p := &pipes{accept: make(chan net.Conn)}
	client := NewClient(p.dial)
	defer client.Close()
	result := make(chan error, 1)
	call := func() {
		var out string
		err := client.Call(t.Context(), "b", "x", nil, &out)
		if err == nil && out != "right" {
			err = errors.New("got " + out)
		}
		result <- err
	}
	send := func(conn net.Conn, f frame) {
		if _, err := conn.Write(encode(t, f)); err != nil {
			t.Error(err)
		}
	}

	go call()
	conn := <-p.accept
	request, err := readFrame(conn)
	if err != nil {
		t.Fatal(err)
	}
	send(conn, frame{kind: kindResponse, call: request.call + 1, body: []byte(`"wrong"`)})
	send(conn, frame{kind: kindResponse, call: request.call, body: []byte(`"right"`)})
	send(conn, frame{kind: kindResponse, call: request.call, body: []byte(`"again"`)})
	if err := <-result; err != nil {
		t.Error(err)
	}

	go call()
	if request, err = readFrame(conn); err != nil {
		t.Fatal(err)
	}
	send(conn, frame{kind: kindResponse, call: request.call, body: []byte(`not JSON`)})
	if err := <-result; err == nil {
		t.Error("what is no JSON was accepted")
	}

	go call()
	if request, err = readFrame(conn); err != nil {
		t.Fatal(err)
	}
	send(conn, frame{kind: kindRequest, call: request.call})
	if err := <-result; !errors.Is(err, ErrLost) || !errors.Is(err, ErrFrame) {
		t.Errorf("a request as an answer: %v", err)
	}
}

// TestServeEndsWithItsContext checks that canceling Serve's context cancels the running methods and makes
// Serve return.
func TestServeEndsWithItsContext(t *testing.T) {
	here, there := net.Pipe()
	server := NewServer(slog.New(slog.DiscardHandler))
	called := make(chan struct{})
	server.Handle("hold", func(ctx context.Context, _ string, _ []byte) (any, error) {
		close(called)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan struct{})
	go func() {
		server.Serve(ctx, there, "a")
		close(served)
	}()
	if _, err := here.Write(encode(t, frame{kind: kindRequest, name: "hold"})); err != nil {
		t.Fatal(err)
	}
	<-called
	cancel()
	select {
	case <-served:
	case <-time.After(30 * time.Second):
		t.Error("it does not end")
	}
}
