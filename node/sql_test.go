package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sql"
)

// If the primary runs an earlier version without the SQL protocol, a write sent to a follower fails with an
// error that says so.
func TestSQLAtOlderPrimary(t *testing.T) {
	dir := t.TempDir()
	n1, _ := startPrimary(t, dir)
	n2 := startNonvoter(t, dir, n1)
	n2.waitFor("a copy", func() bool { return n2.state("app") == api.StateStreaming })
	n1.node.Load().cluster.Mux.Handle(sql.Protocol, nil) // simulate a version without the SQL protocol
	_, err := n2.node.Load().SQL(t.Context(), api.SQLRequest{
		Database: "app", Write: true, Pipeline: []byte(`{"requests":[{"type":"execute","stmt":{"sql":"INSERT INTO t VALUES(1)"}}]}`),
	})
	refused := new(api.SQLError)
	if !errors.As(err, &refused) || !strings.HasPrefix(refused.Message, "the primary, n1, runs an earlier version of lsnode") {
		t.Errorf("it says %v", err)
	}
}
