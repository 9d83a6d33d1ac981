package main

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// proxy sends the operation to the application through the node's proxy.
func (c *client) proxy(ctx context.Context, n *testcluster.Node, o *model.Op) {
	c.visit(ctx, n, o, proxyAddress+"/plain")
}

// link sends a write as a GET through the node's proxy, to a path that no flag lists. Clients and proxies may repeat a GET,
// and a repetition that changes nothing confirms nothing.
func (c *client) link(ctx context.Context, n *testcluster.Node, o *model.Op) {
	c.request(ctx, n, o, http.MethodGet, proxyAddress+"/plain")
	switch {
	case o.Outcome == model.OK && o.Result == "":
		o.Outcome, o.Reason = model.Unknown, "repeated"
	case o.Outcome == model.Refused: // this may be the result of a repetition
		o.Outcome = model.Unknown
	}
}

// exec has the application on the node's host run the operation with lsnode_exec().
func (c *client) exec(ctx context.Context, n *testcluster.Node, o *model.Op) {
	c.visit(ctx, n, o, applicationAddress+"/exec")
}

func (c *client) visit(ctx context.Context, n *testcluster.Node, o *model.Op, page string) {
	verb := http.MethodPost
	if o.Kind == model.Read {
		verb = http.MethodGet
	}
	c.request(ctx, n, o, verb, page)
}

func (c *client) request(ctx context.Context, n *testcluster.Node, o *model.Op, verb, page string) {
	query := url.Values{"kind": {string(o.Kind)}, "key": {o.Key}, "value": {o.Value}, "old": {o.Old}}
	r, err := c.send(ctx, n, verb, page+"?"+query.Encode(), nil, nil)
	o.Bookmark, o.OnWriter = r.header.Get(bookmarkHeader), r.header.Get(onWriterHeader) != ""
	o.Server = r.header.Get(serverHeader)
	switch {
	case err != nil:
		o.Outcome, o.Reason = unanswered(err)
	case r.status == http.StatusOK:
		o.Outcome, o.Reason, o.Result = model.OK, "", string(r.body)
	case r.status == http.StatusServiceUnavailable: // docs/proxy.md: no application received the request
		o.Outcome, o.Reason = model.Refused, fmt.Sprint(r.status)
	default:
		o.Outcome, o.Reason = model.Unknown, fmt.Sprint(r.status)
	}
}
