package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/logtest"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// zone is a fake DNS resolver whose SRV records list the nodes started so far.
type zone struct {
	mu      sync.Mutex
	records []*net.SRV // guarded by mu
}

func (z *zone) LookupHost(context.Context, string) ([]string, error) {
	return nil, errors.New("no such host")
}

func (z *zone) LookupSRV(context.Context, string, string, string) (string, []*net.SRV, error) {
	z.mu.Lock()
	defer z.mu.Unlock()
	if len(z.records) == 0 {
		return "", nil, errors.New("no such host")
	}
	return "", append([]*net.SRV{}, z.records...), nil
}

// founders starts nodes with the same configuration.
type founders struct {
	t      *testing.T
	zone   *zone
	token  secure.Token
	dir    string
	expect int
	log    logtest.Log // shared by all nodes
}

// startNode opens a node on a new host, and bootstraps or joins as Cluster.ElectBootstrapper decides. The begun
// result is true if the node was chosen to bootstrap.
func (f *founders) startNode(ctx context.Context, name string) (c *cluster.Cluster, begun bool, err error) {
	host := newHost()
	ctx = network.With(ctx, virtualtest.NetworkOf(f.t).Start(host))
	c, err = cluster.Open(ctx, cluster.Config{
		DataDir: filepath.Join(f.dir, name), Name: name, Listen: host + ":7400", Token: f.token, Resolver: f.zone,
		Logger: slog.New(slog.NewTextHandler(io.MultiWriter(newTestWriter(f.t), &f.log), nil)).With("node", name),
	})
	if err != nil {
		return nil, false, err
	}
	f.zone.mu.Lock()
	f.zone.records = append(f.zone.records, &net.SRV{Target: host + ".", Port: 7400})
	f.zone.mu.Unlock()
	peers := []string{"srv:lsnode"}
	if begun, err = c.ElectBootstrapper(ctx, peers, f.expect); err != nil {
		return c, false, err
	}
	if begun {
		return c, true, c.Bootstrap(ctx, cluster.Origin{})
	}
	return c, false, c.Join(ctx, peers)
}

// Nodes that start concurrently and expect the same cluster size bootstrap exactly one cluster.
func TestFound(t *testing.T) {
	for _, size := range []int{3, 5} {
		virtualtest.RunSub(t, fmt.Sprint(size), func(t *testing.T) {
			f := &founders{t: t, zone: &zone{}, token: secure.NewToken(), dir: virtualtest.TempDir(t), expect: size}
			ctx := timeoutCtx(t)
			var (
				wg    sync.WaitGroup
				mu    sync.Mutex
				ids   = map[string]int{}
				began int
			)
			running, stop := context.WithCancel(virtualtest.Context(t))
			defer stop()
			referee := newReferee(t)
			for i := range size {
				wg.Go(func() {
					c, begun, err := f.startNode(ctx, fmt.Sprintf("n%d", i))
					if err != nil {
						t.Errorf("n%d: %v", i, err)
						stop()
					} else {
						mu.Lock()
						ids[c.ID()]++
						if begun {
							began++
						}
						if len(ids) == 1 && ids[c.ID()] == size {
							stop()
						}
						mu.Unlock()
						// Run this node, because the remaining nodes can join only a cluster that has a running
						// primary.
						err = c.Run(running, newMemData(c, newDisk(), referee))
					}
					if c != nil {
						err = errors.Join(err, c.Close())
					}
					if err != nil {
						t.Logf("n%d: %v", i, err)
					}
				})
			}
			wg.Wait()
			referee.wg.Wait()
			if began != 1 || len(ids) != 1 {
				t.Errorf("%d nodes have begun a cluster, and there are %v", began, ids)
			}
		})
	}
}

// While fewer nodes than expected are running, no node bootstraps a cluster or votes on which node should.
func TestFoundNeedsAll(t *testing.T) { virtualtest.Run(t, testFoundNeedsAll) }

func testFoundNeedsAll(t *testing.T) {
	f := &founders{t: t, zone: &zone{}, token: secure.NewToken(), dir: virtualtest.TempDir(t), expect: 3}
	short, cancel := context.WithCancel(virtualtest.Context(t))
	var wg sync.WaitGroup
	for i := range 2 {
		wg.Go(func() {
			c, begun, err := f.startNode(short, fmt.Sprintf("n%d", i))
			if err == nil || begun {
				t.Errorf("n%d: %v, %v", i, begun, err)
			}
			if c != nil {
				if err := c.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	testenv.Eventually(t, "both have met", func() bool {
		return f.log.Contains("node=n0", "found 2 of 3 nodes") && f.log.Contains("node=n1", "found 2 of 3 nodes")
	})
	cancel()
	wg.Wait()
	for i := range 2 {
		if _, err := os.Stat(filepath.Join(f.dir, fmt.Sprintf("n%d", i), "founding.json")); err == nil {
			t.Errorf("n%d has given its vote", i)
		}
	}
}
