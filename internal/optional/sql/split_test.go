package sql

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
)

func pipelineOf(statements ...string) []byte {
	p := hrana.Pipeline{Baton: "first"}
	for _, sql := range statements {
		p.Requests = append(p.Requests, hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql}})
	}
	body, _ := json.Marshal(p)
	return body
}

func TestSplitAfterTransaction(t *testing.T) {
	for script, want := range map[string]int{
		"SELECT 1|commit;|DELETE FROM t|END":   2,
		"ROLLBACK TRANSACTION|DELETE FROM t":   1,
		"SELECT 1|ROLLBACK TO a|DELETE FROM t": 0,
		"DELETE FROM t|COMMIT":                 0,
	} {
		first, _, ok := splitAfterTransaction(pipelineOf(strings.Split(script, "|")...))
		if ok != (want > 0) || ok && len(first.Requests) != want {
			t.Errorf("%s: split %t after %d requests, want %d", script, ok, len(first.Requests), want)
		}
	}
}

// A list of SQL requests can be split after a COMMIT, so that a follower finishes a read-only transaction and
// the primary runs the writes that follow. The client gets one combined response, even if the second part is
// rejected.
func TestDoInParts(t *testing.T) {
	long := strings.Repeat("]}", 10000)
	for _, rejected := range []bool{false, true} {
		do := func(_ context.Context, q httpapi.SQLRequest) (httpapi.SQLAnswer, error) {
			switch {
			case bytes.Contains(q.Pipeline, []byte(`"baton":"first"`)):
				text := `{"baton":"second","base_url":null,"results":[{"type":"` + long + `"},{"type":"ok"}]}`
				return httpapi.SQLAnswer{Rows: io.NopCloser(iotest.OneByteReader(strings.NewReader(text))), Continued: "first"}, nil
			case rejected || !bytes.Contains(q.Pipeline, []byte(`"baton":"second"`)):
				return httpapi.SQLAnswer{}, &api.SQLError{Status: http.StatusServiceUnavailable, Code: hrana.NoPrimary}
			}
			return httpapi.SQLAnswer{Body: []byte(`{"baton":"third","base_url":null,"results":[{"type":"ok"}]}`)}, nil
		}
		first, second, _ := splitAfterTransaction(pipelineOf("SELECT 1", "COMMIT", "DELETE FROM t"))
		a, err := doInParts(t.Context(), do, httpapi.SQLRequest{}, first, second)
		if err != nil {
			t.Fatal(err)
		}
		var got hrana.Answer
		if err := json.NewDecoder(a.Rows).Decode(&got); err != nil || len(got.Results) != 3 || got.Results[0].Type != long {
			t.Fatalf("%d results, %v", len(got.Results), err)
		}
		last := got.Results[2]
		if (last.Error != nil) != rejected || (*got.Baton == "third") == rejected || a.Continued != "first" {
			t.Errorf("rejected %t: last result %+v, baton %q after %q", rejected, last, *got.Baton, a.Continued)
		}
	}
}
