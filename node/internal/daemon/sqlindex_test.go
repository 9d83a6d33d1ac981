package daemon

import (
	"context"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// replicationIndex returns the replication_index of a position.
func replicationIndex(at walstream.Position) hrana.Index {
	return hrana.Index(strconv.FormatUint(uint64(at.Epoch)<<36|uint64(at.TXID), 10))
}

// queryWithIndex runs a statement as a client without write permission, and returns the response.
func queryWithIndex(ctx context.Context, n *Node, baton, statement string, seen hrana.Index) (string, error) {
	stmt := &hrana.Stmt{SQL: &statement, Index: seen}
	pipeline, err := json.Marshal(hrana.Pipeline{Baton: baton, Requests: []hrana.Request{{Type: "execute", Stmt: stmt}}})
	if err != nil {
		return "", err
	}
	answer, err := n.SQL(ctx, httpapi.SQLRequest{Database: "app", Pipeline: pipeline})
	return string(answer.Body), err
}

func TestSQLAfterAFailoverRoutesEachKindOfIndex(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n1, path := startPrimary(t, dir)
	last, err := n1.node.Load().Committed(t.Context(), "app")
	testenv.Must(t, err)
	// A restart ends the epoch, so that its higher TXIDs look like lost commits.
	n1.stop()
	n1 = start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}},
		Worker: []string{os.Args[0], workerArgument}})
	n1.waitFor("a second term", func() bool { return n1.state("app") == api.StatePrimary })
	n2 := startNonvoter(t, dir, n1)
	n2.waitFor("a replica", func() bool { return n2.state("app") == api.StateStreaming })
	primary, follower := n1.node.Load(), n2.node.Load()
	lost := last
	lost.TXID += 1000
	last, err = primary.Committed(t.Context(), "app")
	testenv.Must(t, err)

	const whichFile = "SELECT file FROM pragma_database_list"
	n2.waitFor("an index with the epoch", func() bool {
		response, err := queryWithIndex(t.Context(), follower, "", whichFile, "")
		return err == nil && strings.Contains(response, `"replication_index":"`+string(replicationIndex(last))+`"`)
	})
	replica := follower.databases.Known("app").Path
	for _, tt := range []struct {
		name     string
		seen     hrana.Index
		wantFile string
	}{
		{"a surviving commit", replicationIndex(last), replica},
		{"a lost commit", replicationIndex(lost), replica},
		{"a reached TXID without an epoch", replicationIndex(walstream.Position{TXID: last.TXID}), replica},
		{"a higher TXID without an epoch", replicationIndex(walstream.Position{TXID: lost.TXID}), path},
		{"a position that does not fit", hrana.Index(strconv.Itoa(math.MaxInt64)), path},
	} {
		if response, err := queryWithIndex(t.Context(), follower, "", whichFile, tt.seen); !strings.Contains(response, tt.wantFile) {
			t.Errorf("%s: the follower responds with %s, %v; want a read of %s", tt.name, response, err, tt.wantFile)
		}
		// A wait for the index would outlast each attempt.
		n1.waitFor("a prompt read on the primary with "+tt.name, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 240*time.Millisecond)
			defer cancel()
			response, _ := queryWithIndex(ctx, primary, "", whichFile, tt.seen)
			return strings.Contains(response, path)
		})
	}

	// A stream that is tied to the follower retains its state, whichever node receives the request.
	response, err := queryWithIndex(t.Context(), follower, "", "CREATE TEMP TABLE scratch(kept)", "")
	for _, n := range []*Node{primary, follower} {
		testenv.Must(t, err)
		var stream struct{ Baton string }
		testenv.Must(t, json.Unmarshal([]byte(response), &stream))
		response, err = queryWithIndex(t.Context(), n, stream.Baton, "SELECT * FROM scratch", replicationIndex(lost))
		if !strings.Contains(response, `"kept"`) {
			t.Fatalf("through %s, a stream with a lost index gets %s, %v", n.cfg.Name, response, err)
		}
	}
}
