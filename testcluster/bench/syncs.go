package main

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/testcluster"
)

// syncWriter is one way to write rows that are durable on a majority.
type syncWriter struct {
	name string
	args []string // flags for the "requests" application
}

// These constants index the list of writers in [bench.syncs]. rqlite is last because it is optional.
const (
	viaHTTP = iota
	viaHTTPConnections
	viaExtension
	viaRqlite
)

// syncs measures the rate and latency of commits that are durable on a majority of three local nodes, with 1, 4
// and 16 clients. A client waits for the majority in one of two ways: with an HTTP request after each commit,
// or by loading the extension lsnode.so. If -rqlited is set, rqlite's writes are measured too.
//
// With the extension, each client needs its own SQLite connection. That has a cost of its own: the connections
// compete for the write lock, and each discards its page cache after another has committed. HTTP syncs are
// therefore measured twice, with one shared connection and with a connection per client, and the extension is
// compared with both.
func (b *bench) syncs(ctx context.Context) error {
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{Args: []string{"--extension"}})
	if err != nil {
		return err
	}
	defer c.Close()
	library, err := b.extension(ctx, c)
	if err != nil {
		return err
	}
	db, url := c.Nodes[0].DB(testcluster.DatabaseName), "http://"+c.Nodes[0].HTTP+"/"+testcluster.DatabaseName
	writers := []syncWriter{
		viaHTTP:            {"lsnode", []string{"--db", db, "--client", "lsnode", "--url", url}},
		viaHTTPConnections: {"lsnode, a connection each", []string{"--db", db, "--client", "connections", "--url", url}},
		viaExtension:       {"lsnode.so", []string{"--db", db, "--client", "extension", "--extension", library}},
	}
	if b.Rqlited == "" {
		b.skip("writes on a majority, rqlite", "no rqlited binary: pass -rqlited PATH")
	} else {
		other, err := b.startRqlite(ctx, 3)
		if err != nil {
			return err
		}
		defer other.stop()
		writers = append(writers, syncWriter{"rqlite", []string{"--client", "rqlite", "--url", other.url}})
	}
	for _, load := range []struct {
		clients int
		aim     float64
	}{{1, 2}, {4, 2}, {16, 3}} {
		if err := b.compareSyncs(writers, load.clients, load.aim); err != nil {
			return err
		}
	}
	return nil
}

// compareSyncs measures the rate and latency of each writer with the given number of clients, and reports
// the results. The argument aim is the lowest acceptable ratio of lsnode's rate to rqlite's.
func (b *bench) compareSyncs(writers []syncWriter, clients int, aim float64) error {
	rates, p50 := make([][]float64, len(writers)), make([][]float64, len(writers))
	err := b.rounds(len(writers), func(round, i int) error {
		r, err := b.runApp("requests", append(writers[i].args, "--clients", fmt.Sprint(clients), "--for", b.Time.String())...)
		if err != nil {
			return err
		}
		rate, err := perSecond(r)
		if err != nil {
			return err
		}
		latency := percentiles(r.Values, 1e6)["p50"]
		rates[i], p50[i] = append(rates[i], rate), append(p50[i], latency)
		logf("sync: round %d, %d clients, %s: %.0f/s, p50 %.2f ms", round+1, clients, writers[i].name, rate, latency)
		return nil
	})
	if err != nil {
		return err
	}
	b.add(medianFigure(fmt.Sprintf("commit and sync, %d clients, lsnode", clients), "/s", rates[viaHTTP]))
	b.add(medianFigure(fmt.Sprintf("commit and sync, %d clients, lsnode, median", clients), "ms", p50[viaHTTP]))
	b.add(medianFigure(fmt.Sprintf("commit and sync, %d clients, lsnode, a connection each", clients), "/s",
		rates[viaHTTPConnections]))
	b.add(medianFigure(fmt.Sprintf("commit, %d clients, lsnode.so", clients), "/s", rates[viaExtension]))
	b.add(medianFigure(fmt.Sprintf("commit, %d clients, lsnode.so, median", clients), "ms", p50[viaExtension]))
	b.add(ratioFigure(fmt.Sprintf("commits on a majority, %d clients, lsnode.so ÷ sync by HTTP", clients),
		rates[viaExtension], rates[viaHTTP]))
	b.add(ratioFigure(fmt.Sprintf("commits on a majority, %d clients, lsnode.so ÷ sync by HTTP, a connection each", clients),
		rates[viaExtension], rates[viaHTTPConnections]))
	if len(writers) > viaRqlite {
		b.add(medianFigure(fmt.Sprintf("writes on a majority, %d clients, rqlite", clients), "/s", rates[viaRqlite]))
		b.add(ratioFigure(fmt.Sprintf("writes on a majority, %d clients, lsnode ÷ rqlite", clients), rates[viaHTTP],
			rates[viaRqlite], atLeast("ratio", aim)))
	}
	return nil
}
