package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// openFounder returns a node without a cluster that responds to requests, and expects the given number of founders.
func (w *testCluster) openFounder(name string, expect int) (c *cluster.Cluster, address string) {
	host := newHost()
	address = host + ":7400"
	ctx := network.With(timeoutCtx(w.t), w.net.Start(host))
	c, err := cluster.Open(ctx, cluster.Config{DataDir: filepath.Join(w.dir, name), Name: name, Listen: address,
		Token: w.token, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := c.ElectBootstrapper(ctx, []string{address}, expect); !errors.Is(err, context.DeadlineExceeded) {
		w.t.Fatalf("%s has not waited for the other founders: %v", name, err)
	}
	return c, address
}

func TestWitnessDoesNotBootstrap(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := newTestCluster(t).add("w", func(c *cluster.Config) { c.Witness = true })
		if err := n.tryStart(); !errors.Is(err, member.ErrInvalid) {
			t.Errorf("got error %v, want %v", err, member.ErrInvalid)
		}
	})
}

// Among more nodes than expected, two founders could each get a quorum of the expected number.
func TestTooManyFoundersElectNone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newTestCluster(t)
		var all []*cluster.Cluster
		var peers []string
		for _, name := range []string{"n1", "n2", "n3", "n4"} {
			c, address := w.openFounder(name, 3)
			all, peers = append(all, c), append(peers, address)
		}
		for _, c := range all {
			ctx, cancel := context.WithTimeout(timeoutCtx(t), time.Second)
			wins, err := c.ElectBootstrapper(ctx, peers, 3)
			cancel()
			if wins || err == nil || !strings.Contains(err.Error(), "found 4 nodes") {
				t.Errorf("%s bootstraps: %t, %v", c.Name(), wins, err)
			}
		}
	})
}
