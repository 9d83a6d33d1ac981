package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// changes measures the cost of change data capture (--changes): how much it slows down a writer at full speed.
// It also measures the latency from a commit to its change event.
func (b *bench) changes(ctx context.Context) error {
	if why := b.lacks("run", "--changes"); why != "" {
		b.skip("changes", why)
		return nil
	}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // Ignore read errors: lsnode retries an interrupted webhook delivery.
	}))
	defer receiver.Close()
	hook := "hook=" + receiver.URL + "#secret=whsec_" + base64.StdEncoding.EncodeToString(make([]byte, 32))
	for _, size := range []int{1, 3} {
		if err := b.changeLogCost(ctx, size, hook); err != nil {
			return err
		}
	}
	c, err := b.startCluster(ctx, "changes", testcluster.Options{Args: []string{"--changes", "*"}})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.warm(ctx, c); err != nil {
		return err
	}
	for _, rate := range []int{50, 500} {
		lags, err := b.eventLags(ctx, c, rate)
		if err != nil {
			return err
		}
		b.add(figure{Name: fmt.Sprintf("from COMMIT to its event on a follower, at %d commits/s", rate), Unit: "ms",
			Values: percentiles(lags, time.Millisecond), Count: len(lags), Aims: []aim{atMost("p50", 50)}})
	}
	return nil
}

// changeLogCost compares write throughput and CPU use in three clusters of the given size. The first runs
// without change data capture, the second with it, and the third also delivers the changes to a webhook.
func (b *bench) changeLogCost(ctx context.Context, size int, hook string) (err error) {
	name, least := "alone", 0.9
	if size > 1 {
		name, least = "with followers on another processor", 0.98
	}
	all := []contender{{name: "without lists, " + name},
		{name: "with lists of changed rows, " + name, aims: []aim{atLeast("ratio", least)}},
		{name: "with lists and a webhook, " + name, aims: []aim{atLeast("ratio", 0.9)}}}
	var primaries, followers []int
	for i, args := range [][]string{nil, {"--changes", "*"}, {"--changes", "*", "--changes-to", hook}} {
		c, err := b.startCluster(ctx, fmt.Sprintf("changes-%d-%d", size, i), testcluster.Options{Size: size, Args: args})
		if err != nil {
			return err
		}
		defer c.Close()
		all[i].db, primaries = firstDB(c), append(primaries, c.Nodes[0].PID())
		for _, n := range c.Nodes[1:] {
			followers = append(followers, n.PID())
		}
	}
	// Simulate separate hosts by giving the followers their own CPU. The writers inherit this process's CPUs.
	if size > 1 {
		restore, err := isolateCPUs(append(primaries, os.Getpid()), followers)
		if err != nil {
			return err
		}
		defer restore()
	}
	return errors.Join(b.rates(all), b.cpuUsage(all, primaries))
}

// cpuUsage reports the primary's CPU use in each benchmark configuration at 1,000 commits per second. pids[i]
// is the process ID of the primary in configuration all[i].
func (b *bench) cpuUsage(all []contender, pids []int) error {
	shares := make([][]float64, len(all))
	err := b.rounds(len(all), func(_, i int) error {
		before := readUsage(pids[i]).cpu
		_, err := b.runApp("insert", "--db", all[i].db, "--rate", "1000", "--for", b.Time.String())
		shares[i] = append(shares[i], 100*float64(readUsage(pids[i]).cpu-before)/float64(b.Time))
		return err
	})
	if err != nil {
		return err
	}
	for i, c := range all {
		b.add(medianFigure("lsnode on the primary at 1,000 commits/s, "+c.name, "% of a core", shares[i]))
	}
	return nil
}

// eventLags commits at the given rate and returns, for each commit, the nanoseconds until its change event
// arrived from a follower.
func (b *bench) eventLags(ctx context.Context, c *testcluster.Cluster, rate int) ([]int64, error) {
	token, err := os.ReadFile(filepath.Join(c.Nodes[1].DataDir, api.TokenFile))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute+b.Time)
	defer cancel()
	client := &api.Client{Address: c.Nodes[1].HTTP, Token: strings.TrimSpace(string(token))}
	begun := make(chan struct{})
	signalStarted := sync.OnceFunc(func() { close(begun) })
	seen, last := map[int64]int64{}, make(chan int64, 1)
	end, reached := int64(0), errors.New("reached")
	ended := make(chan error, 1)
	go func() {
		ended <- client.Changes(ctx, testcluster.DatabaseName, "", []string{"stamp"}, func(change api.Change) error {
			at := app.Clock()
			signalStarted()
			var e struct{ Key struct{ Seq int64 } }
			if change.Type == "change" {
				if err := json.Unmarshal(change.Data, &e); err != nil {
					return err
				}
				seen[e.Key.Seq] = at
			}
			select {
			case end = <-last:
			default:
			}
			if _, all := seen[end]; end != 0 && all {
				return reached
			}
			return nil
		})
	}()
	select {
	case <-begun:
	case err := <-ended:
		return nil, err
	}
	done, err := b.runApp("stamp", "--db", firstDB(c), "--rate", fmt.Sprint(rate), "--for", b.Time.String())
	if err != nil {
		return nil, err
	}
	last <- done.Seq
	// Commit one more row. The goroutine that receives change events checks whether it is done only when an
	// event arrives, so it may need one more event to exit.
	if _, err := b.runApp("stamp", "--db", firstDB(c), "--count", "1"); err != nil {
		return nil, err
	}
	if err := <-ended; err != reached {
		return nil, fmt.Errorf("follow changes: %w", err)
	}
	lags := make([]int64, len(done.Values))
	for i, at := range done.Values {
		lags[i] = max(0, seen[done.Seq-int64(len(done.Values)-1-i)]-at)
	}
	return lags, nil
}
