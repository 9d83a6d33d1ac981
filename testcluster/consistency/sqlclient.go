package main

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// sql sends the operation as one statement.
func (c *client) sql(ctx context.Context, n *testcluster.Node, o *model.Op) {
	requests := []sqlRequest{execute(statement(o, ""))}
	if c.workload.carries != byBaton {
		requests = append(requests, closeStream)
	}
	c.sendSQL(ctx, n, o, requests...)
}

// lockedRead is like sql, but reads in a write transaction, whose commit confirms the result.
func (c *client) lockedRead(ctx context.Context, n *testcluster.Node, o *model.Op) {
	if o.Kind != model.Read {
		c.sql(ctx, n, o)
		return
	}
	c.sendSQL(ctx, n, o, execute("BEGIN IMMEDIATE", nil), execute(statement(o, "")), execute("COMMIT", nil), closeStream)
	o.SQL = false // it waits like a write, so its duration says nothing about capture
}

// syncedRead is like sql, but reads only on a node that reports being primary, and then syncs there.
func (c *client) syncedRead(ctx context.Context, n *testcluster.Node, o *model.Op) {
	if o.Kind != model.Read {
		c.sql(ctx, n, o)
		return
	}
	process := n.PID()
	if !c.isPrimary(ctx, n) {
		o.Outcome, o.Reason = model.Refused, "not primary"
		return
	}
	if c.sql(ctx, n, o); o.Outcome == model.OK && !(c.syncConfirms(ctx, n, o) && n.PID() == process) {
		o.Outcome, o.Reason = model.Unknown, "not synced"
	}
	o.SQL = false // its duration includes the sync
}

// syncConfirms requests a sync, and reports whether it covers the operation according to docs/reference/http.md.
func (c *client) syncConfirms(ctx context.Context, n *testcluster.Node, o *model.Op) bool {
	r, err := c.send(ctx, n, http.MethodPost, n.HTTP+"/v1/databases/"+testcluster.DatabaseName+"/sync?timeout=5s", nil, nil)
	var synced struct {
		OpenMS *float64 `json:"open_ms"`
	}
	if err != nil || r.status != http.StatusOK || json.Unmarshal(r.body, &synced) != nil {
		return false
	}
	return synced.OpenMS == nil || *synced.OpenMS >= 1000*(now()-o.Call).Seconds()
}

// readTwins returns a row if its twin is equal, and otherwise a value that the models reject.
const readTwins = `SELECT iif(a IS b, a, 'torn ') FROM
	(SELECT (SELECT v FROM kv WHERE k = ?1) AS a, (SELECT v FROM kv WHERE k = ?1 || ' twin') AS b)`

// transaction appends by reading the list, and writing the longer list to the row and to its twin. That takes five
// requests, which the first client sends to the nodes in turn.
func (c *client) transaction(ctx context.Context, n *testcluster.Node, o *model.Op) {
	c.baton = nil
	if o.Kind == model.Read {
		c.sendSQL(ctx, n, o, execute(readTwins, []any{o.Key}), closeStream)
		return
	}
	step := func(requests ...sqlRequest) bool {
		if nodes := c.round.Nodes; c.id == 0 {
			n = nodes[(slices.Index(nodes, n)+1)%len(nodes)]
		}
		return c.sendSQL(ctx, n, o, requests...)
	}
	write := func(key, list string) bool {
		return step(execute(statement(&model.Op{Kind: model.Write, Key: key, Value: list}, "")))
	}
	if step(execute("BEGIN IMMEDIATE", nil)) && step(execute(readTwins, []any{o.Key})) &&
		write(o.Key, o.Result+o.Value) && write(o.Key+" twin", o.Result) {
		step(execute("COMMIT", nil), closeStream)
		return
	}
	step(execute("ROLLBACK", nil), closeStream)
	o.Outcome, o.Reason = model.Refused, "no COMMIT sent"
}
