package testcluster

import (
	"context"
	"errors"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestNetwork checks the simulated network faults that the partition tests rely on. It also checks that Close
// removes the network's namespaces.
func TestNetwork(t *testing.T) {
	testenv.Extended(t, "creates network namespaces")
	t.Parallel()
	if why := NetworkMissing(); why != "" {
		testenv.Missing(t, testenv.Root, "%s", why)
	}
	n, err := NewNetwork(3)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	serve(t, n, 1)
	serve(t, n, 2)

	if err := reach(n, 2, 1); err != nil {
		t.Error(err)
	}
	if err := reach(n, 1, 2); err != nil {
		t.Error(err)
	}
	// Dropping packets in either direction is enough to block TCP.
	for _, cut := range []func() error{
		func() error { return n.Drop(1, 2) },
		func() error { return n.Drop(2, 1) },
		func() error { return n.Cut(1) },
	} {
		if err := cut(); err != nil {
			t.Fatal(err)
		}
		if err := attempt(n, 2, 1); err == nil {
			t.Error("reached host 1 over a cut network")
		}
		if err := reach(n, 1, 1); err != nil {
			t.Errorf("reach itself: %v", err)
		}
		if err := n.Heal(); err != nil {
			t.Fatal(err)
		}
		if err := reach(n, 2, 1); err != nil {
			t.Errorf("after healing: %v", err)
		}
	}
	if err := n.Slow(100 * time.Millisecond); err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	if err := reach(n, 2, 1); err != nil {
		t.Errorf("over a slow network: %v", err)
	}
	// Connecting takes at least one round trip, with 100 ms of delay each way.
	if took := time.Since(begun); took < 200*time.Millisecond {
		t.Errorf("over a slow network it took %v", took)
	}
	if err := n.Quicken(); err != nil {
		t.Fatal(err)
	}
	quick := func() bool {
		begun := time.Now()
		if err := reach(n, 2, 1); err != nil {
			t.Errorf("after quickening: %v", err)
		}
		return time.Since(begun) < 200*time.Millisecond
	}
	for try := 1; !quick(); try++ { // retry, because a busy machine adds delays of its own
		if try == 50 {
			t.Fatal("the network stays slow")
		}
	}
	if err := n.Lose(1, 2, 100); err != nil {
		t.Fatal(err)
	}
	if err := attempt(n, 2, 1); err == nil {
		t.Error("reached host 1 over a network that loses all")
	}
	if err := n.Heal(); err != nil {
		t.Fatal(err)
	}
	if err := n.Unplug(1); err != nil {
		t.Fatal(err)
	}
	if err := attempt(n, 2, 1); err == nil {
		t.Error("reached host 1 without its link")
	}
	if err := n.Plug(1); err != nil {
		t.Fatal(err)
	}
	if err := reach(n, 2, 1); err != nil {
		t.Errorf("after plugging in: %v", err)
	}
	if err := checkReply(net.DialTimeout("tcp", n.Address(1)+":7000", 200*time.Millisecond))(n.Address(1)); err == nil {
		t.Error("the network is visible from outside")
	}

	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	left, err := exec.Command("ip", "netns").Output()
	if err != nil || strings.Contains(string(left), n.prefix) {
		t.Errorf("left behind: %s, %v", left, err)
	}
}

// serve listens on a host and replies to every connection with the host's IP address.
func serve(t *testing.T, n *Network, host int) {
	t.Helper()
	var l net.Listener
	err := n.Space(host).inside(func() (err error) {
		l, err = net.Listen("tcp", "0.0.0.0:7000")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			io.WriteString(conn, n.Address(host))
			conn.Close()
		}
	}()
	t.Cleanup(func() {
		l.Close()
		<-done
	})
}

// reach connects from one host to another. Its long timeout allows for a link that was just plugged in and
// for a busy machine.
func reach(n *Network, from, to int) error { return connect(n, from, to, 30*time.Second) }

// The attempt function tries a connection that is expected to fail. Its timeout is short, but still several
// times what a successful connection takes.
func attempt(n *Network, from, to int) error { return connect(n, from, to, 500*time.Millisecond) }

func connect(n *Network, from, to int, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return checkReply(n.Space(from).dial(ctx, "tcp", n.Address(to)+":7000"))(n.Address(to))
}

// checkReply takes the results of a dial and returns a check function. That function returns an error unless
// the dial succeeded and the peer sent exactly the expected string.
func checkReply(conn net.Conn, err error) func(want string) error {
	return func(want string) error {
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
			return err
		}
		got, err := io.ReadAll(conn)
		if string(got) != want {
			return errors.Join(err, errors.New("wrong host"))
		}
		return nil
	}
}
