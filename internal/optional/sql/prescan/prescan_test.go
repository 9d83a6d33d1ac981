package prescan

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
)

var requests = []string{
	`{"requests":[{"type":"execute","stmt":{"sql":"SELECT 1"}},{"type":"close"}]}`,
	`{"baton":null,"requests":[{"type":"execute","stmt":{"sql":"SELECT ?\n \u003c \"é\\\/","args":[],"want_rows":true}}]}`,
	` { "baton" : "t.n1.x" , "requests" : [ { "stmt" : { "want_rows" : false , "sql" : "" } , "type" : "execute" } ] } `,
	`{"baton":"a","b\u0061ton":"b","baton":null,"requests":[{"baton":"c"}]}`,
	`{"Baton":"a\u002eb","requests":[{"type":"execute","stmt":{"sql":"\ud83d\ude00 \ud83d","replication_index":"17"}}]}`,
	`{"requests":[{"type":"batch","batch":{"steps":[{"stmt":{"sql":"\"baton\":\"x\""}}],"replication_index":23}}],"baton":"b"}`,
	`{"unknown":` + strings.Repeat("[", 9999) + strings.Repeat("]", 9999) + `,"baton":"after the deepest nesting"}`,
}

func TestTruncatedRequestsAreScanned(t *testing.T) {
	for _, text := range requests {
		for n := range min(len(text), 200) {
			if got, whole := Summarize([]byte(text[:n])), Summarize([]byte(text[:n+1])); got.Values > whole.Values {
				t.Errorf("%s: %d values, but %d with one more byte", text[:n], got.Values, whole.Values)
			}
			Measure([]byte(text[:n])) // must not panic
		}
	}
}

func TestSummaryMatchesHrana(t *testing.T) {
	for _, text := range requests {
		p, err := hrana.FormPipeline.Read([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got := Summarize([]byte(text)); got.Baton != p.Baton || got.Seen != p.Seen() {
			t.Errorf("%s: got %+v, want baton %q and index %d", text, got, p.Baton, p.Seen())
		}
	}
}

func TestSummaryRecognizesWrites(t *testing.T) {
	for sql, want := range map[string]bool{
		`insert into t values(1)`: true, `\n/* x */ -- y\n UPDATE t SET a=1`: true, `BEGIN IMMEDIATE`: true, `ANALYZE`: true,
		`WITH c AS (SELECT 1) DELETE FROM t`: true, `with c as (select 1) replace into t select * from c`: true,
		`SELECT 'INSERT'`: false, `BEGIN READONLY`: false, `EXPLAIN DELETE FROM t`: false, `-- DROP`: false, ``: false,
		`WITH \"update\" AS (SELECT replace('into', :delete, [into])) SELECT last_update`: false,
	} {
		if got := Summarize([]byte(`{"requests":[{"stmt":{"sql":"` + sql + `"}}]}`)).Writes; got != want {
			t.Errorf("%s: got %v", sql, got)
		}
	}
}
