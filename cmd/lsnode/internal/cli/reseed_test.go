package cli

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// "lsnode reseed" shows the follower's progress even if the command connects to another node.
func TestReseedShowsProgress(t *testing.T) {
	t.Parallel()
	follower := startNode(t, "lsn1-a", api.Status{Cluster: "c1", Node: "n2", Databases: []api.Database{
		{Name: "app", State: api.StateStreaming},
		{Name: "b", State: api.StateRepairing, Progress: &api.Progress{Done: 250, Total: 1000, Unit: "pages"}},
		{Name: "c", State: api.StateRepairing, Progress: &api.Progress{Done: 1, Total: 2, Unit: "pages"}},
	}})
	asked := startNode(t, "lsn1-a", api.Status{Cluster: "c1", Node: "n1", Nodes: []api.Node{
		{Name: "n1"}, {Name: "n2", HTTP: follower.address}, {Name: "n3", HTTP: follower.address}, {Name: "n4"},
	}})
	client := &api.Client{Address: asked.address}
	const want = "\r[#######.......................]  25%  b repairing, 250 of 1000 pages, and 1 more\x1b[K"
	var shown output
	end := (&reseedCmd{Node: "n2"}).showProgress(t.Context(), client, &bar{w: &shown})
	await(t, "a bar", func(context.Context) error {
		if !strings.HasPrefix(shown.String(), want) {
			return errors.New(shown.String())
		}
		return nil
	})
	end()
	if got := shown.String(); !strings.HasSuffix(got, "\n") {
		t.Errorf("%q", got)
	}
	for node, says := range map[string]string{"n3": "n2 responded instead", "n4": "address is unknown", "n5": "address is unknown"} {
		if _, err := new(localFlags).statusOf(t.Context(), client, node); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", node, err)
		}
	}
	var none bytes.Buffer // not a terminal, so no bar is drawn
	(&reseedCmd{Node: "n2"}).showProgress(t.Context(), client, newBar(&none))()
	if none.Len() > 0 {
		t.Errorf("%q", none.String())
	}
}
