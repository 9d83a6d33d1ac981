package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// remoteReaders is the number of remote clients that read while the application writes.
const remoteReaders = 16

// sql benchmarks SQL over HTTP. It compares the latency of writes sent to a follower and to the primary. It
// also measures how much remote readers slow down an application on the primary, and compares read and write
// rates with rqlite's.
func (b *bench) sql(ctx context.Context) error {
	if why := b.lacks("sql", "--csv"); why != "" {
		return &skipError{why}
	}
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	token, err := api.ReadToken(filepath.Join(c.Nodes[0].DataDir, api.TokenFile))
	if err != nil {
		return err
	}
	httpClient := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: remoteReaders}}
	defer httpClient.CloseIdleConnections()
	primary := &api.Client{Address: c.Nodes[0].HTTP, Token: token, HTTP: httpClient}
	follower := &api.Client{Address: c.Nodes[1].HTTP, Token: token, HTTP: httpClient}
	if err := b.sqlWrites(ctx, primary, follower); err != nil {
		return err
	}
	if err := b.withReaders(ctx, primary, firstDB(c)); err != nil {
		return err
	}
	return b.sqlRates(ctx, lsnodeSystem(c, token))
}

// sqlWrites compares the latency of writes sent to the primary and to a follower. Each write returns once it is
// durable on a quorum.
func (b *bench) sqlWrites(ctx context.Context, primary, follower *api.Client) error {
	var p50 [2][]float64
	err := b.rounds(2, func(_, i int) error {
		var took []int64
		for end := time.Now().Add(b.Time); time.Now().Before(end); {
			begun := app.Clock()
			if err := execute(ctx, []*api.Client{primary, follower}[i], "INSERT INTO item(n) VALUES(1)"); err != nil {
				return err
			}
			took = append(took, app.Clock()-begun)
		}
		p50[i] = append(p50[i], percentiles(took, time.Millisecond)["p50"])
		return nil
	})
	if err != nil {
		return err
	}
	b.add(medianFigure("median write sent to the primary", "ms", p50[0]))
	b.add(medianFigure("median write sent to a follower", "ms", p50[1]))
	b.add(ratioFigure("median write, sent to a follower ÷ to the primary", p50[1], p50[0]))
	return nil
}

// withReaders compares an application's commit rate in three cases: without remote readers on its node,
// with readers that pause between queries, and with readers that never pause.
func (b *bench) withReaders(ctx context.Context, node *api.Client, db string) error {
	kinds := []struct {
		name    string
		readers int
		pause   time.Duration
	}{{}, {"that pause for 20 ms", remoteReaders, 20 * time.Millisecond}, {"that never pause", remoteReaders, 0}}
	commits, reads := make([][]float64, len(kinds)), make([][]float64, len(kinds))
	err := b.rounds(len(kinds), func(_, i int) error {
		stop := startReaders(ctx, node, kinds[i].readers, kinds[i].pause)
		r, err := b.runApp("insert", "--db", db, "--for", b.Time.String())
		read, readErr := stop()
		if err := errors.Join(err, readErr); err != nil {
			return err
		}
		rate, err := perSecond(r)
		commits[i], reads[i] = append(commits[i], rate), append(reads[i], read)
		return err
	})
	if err != nil {
		return err
	}
	for i := 1; i < len(kinds); i++ {
		name := fmt.Sprintf("%d remote readers %s", remoteReaders, kinds[i].name)
		var aims []aim
		if kinds[i].pause > 0 {
			aims = append(aims, atLeast("ratio", 0.9))
		}
		b.add(ratioFigure("commits beside "+name+" ÷ without", commits[i], commits[0], aims...))
		b.add(medianFigure("reads of "+name, "/s", reads[i]))
	}
	return nil
}

// startReaders starts n clients that read single rows. The returned function stops them and returns their
// total reads per second.
func startReaders(ctx context.Context, node *api.Client, n int, pause time.Duration) (stop func() (float64, error)) {
	reading, end := context.WithCancel(ctx)
	var group errgroup.Group
	counts, begun := make([]int, n), time.Now()
	for i := range counts {
		group.Go(func() error {
			for ; reading.Err() == nil; time.Sleep(pause) {
				if err := execute(ctx, node, fmt.Sprint("SELECT * FROM account WHERE id = ", 1+rand.IntN(200))); err != nil {
					return err
				}
				counts[i]++
			}
			return nil
		})
	}
	return func() (all float64, err error) {
		end()
		err = group.Wait()
		for _, count := range counts {
			all += float64(count)
		}
		return all / time.Since(begun).Seconds(), err
	}
}

// execute runs one statement on a node through its SQL API.
func execute(ctx context.Context, node *api.Client, statement string) error {
	pipeline, err := json.Marshal(hrana.Pipeline{Requests: []hrana.Request{
		{Type: "execute", Stmt: &hrana.Stmt{SQL: &statement}}, {Type: "close"}}})
	if err != nil {
		return err
	}
	var response struct {
		Results []struct{ Error *hrana.Error }
	}
	body, err := node.SQL(ctx, testcluster.DatabaseName, pipeline, "majority", 0)
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	if err == nil && (len(response.Results) == 0 || response.Results[0].Error != nil) {
		err = fmt.Errorf("the answer is %s", body)
	}
	if err != nil {
		return fmt.Errorf("run %q at %s: %w", statement, node.Address, err)
	}
	return nil
}
