package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/logtest"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func nonvoter(c *cluster.Config) { c.Nonvoter = true }

// isMember reports whether n's state lists a member with the given name.
func (n *node) isMember(name string) bool {
	_, ok := n.c.State().Named(name)
	return ok
}

func TestNewNodeReplacesDeadReplicaAtItsAddress(t *testing.T) {
	virtualtest.Run(t, testNewNodeReplacesDeadReplicaAtItsAddress)
}

func testNewNodeReplacesDeadReplicaAtItsAddress(t *testing.T) {
	w, n1 := startOne(t)
	old, host := w.add("old", nonvoter), w.add("host", nil)
	old.start(n1.c.Address())
	host.start(n1.c.Address())
	oldAddress, hostAddress := old.c.Address(), host.c.Address()

	thief := w.add("thief", func(c *cluster.Config) { c.Advertise = oldAddress })
	if err := thief.tryStart(n1.c.Address()); !errors.Is(err, cluster.ErrInvalid) || !n1.isMember("old") {
		t.Errorf("join with the address of a live replica: %v", err)
	}
	old.kill()
	w.add("new", func(c *cluster.Config) { c.Listen, c.Nonvoter = oldAddress, true }).start(n1.c.Address())
	if n1.isMember("old") || !n1.isMember("new") || len(n1.c.Raft.Configuration()) != 3 {
		t.Errorf("members are %v, and Raft has %v", n1.c.State().Members(), n1.c.Raft.Configuration())
	}

	// This member has no vote yet, but it is not a read replica.
	host.kill()
	err := w.add("other", func(c *cluster.Config) { c.Listen, c.Nonvoter = hostAddress, true }).tryStart(n1.c.Address())
	if err == nil || !strings.Contains(err.Error(), "lsnode remove host") || !n1.isMember("host") {
		t.Errorf("join with the address of a dead host: %v", err)
	}
}

// closedDoor returns an address at which every connection is closed immediately.
func closedDoor(t *testing.T) string {
	l := virtualtest.Listen(t)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return l.Addr().String()
}

func TestUnreachableNodeIsWarnedAndNotAdmitted(t *testing.T) {
	virtualtest.Run(t, testUnreachableNodeIsWarnedAndNotAdmitted)
}

func testUnreachableNodeIsWarnedAndNotAdmitted(t *testing.T) {
	w, n1 := startOne(t)
	address := closedDoor(t)
	var log logtest.Log
	c, err := cluster.Open(virtualtest.Context(t), cluster.Config{DataDir: virtualtest.TempDir(t), Name: "nat", Listen: "127.0.0.1:0",
		Advertise: address, Token: w.token, Timing: w.timing, Nonvoter: true, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithCancel(virtualtest.Context(t))
	joined := make(chan error, 1)
	go func() { joined <- c.Join(ctx, []string{n1.c.Address()}) }()
	testenv.Eventually(t, "a warning", func() bool { return len(joined) > 0 || log.Contains("WARN", address, "archive replica") })
	cancel()
	if err := <-joined; !errors.Is(err, member.ErrNoInbound) || n1.isMember("nat") {
		t.Errorf("join: %v; members are %v", err, n1.c.State().Members())
	}
}

func TestMemberThatBecomesUnreachableIsWarned(t *testing.T) {
	virtualtest.Run(t, testMemberThatBecomesUnreachableIsWarned)
}

func testMemberThatBecomesUnreachableIsWarned(t *testing.T) {
	w, n1 := startOne(t)
	r, address := w.add("r", nonvoter), closedDoor(t)
	r.start(n1.c.Address())
	testenv.Eventually(t, "it follows", func() bool { return r.c.Role() == cluster.RoleFollower })
	r.stop()
	r.configure = func(c *cluster.Config) { c.Nonvoter, c.Advertise = true, address }
	r.start()
	testenv.Eventually(t, "a warning", func() bool { return r.log.Contains("WARN", address, "archive replica") })
}
