package fastjson

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// simple holds requests that the fast path, decodeSimple, must accept.
var simple = []string{
	`{"requests":[{"type":"execute","stmt":{"sql":"SELECT 1"}},{"type":"close"}]}`,
	`{"baton":null,"requests":[{"type":"execute","stmt":{"sql":"SELECT ?\n \u003c \"é\\\/","args":[],"named_args":[],"want_rows":true}}]}`,
	` { "baton" : "t.n1.x" , "requests" : [ { "stmt" : { "want_rows" : false , "sql" : "" } , "type" : "execute" } ] } `,
	`{"requests":[{"type":"execute","stmt":{"sql":"x","args":[{"type":"integer","value":"12"},{"type":"float","value":-1.5e3},` +
		`{"type":"null"},{"type":"blob","base64":"AA"}],"named_args":[{"name":"a","value":{"type":"text","value":"\t"}}]}}]}`,
}

var unusual = []string{
	`{"requests":[{"type":"execute","stmt":{"sql":"a","args":[{"type":"text","value":"x"}]},"stmt":{"args":[{"type":"null"}]}}]}`,
	`{"Baton":"a\u002eb","requests":[{"type":"execute","stmt":{"sql":"\ud83d\ude00 \ud83d","replication_index":"17"}}]}`,
	`{"requests":[{"type":"batch","batch":{"steps":[{"stmt":{"sql":"\"baton\":\"x\""}}],"replication_index":23}}],"baton":"b"}`,
	`{"requests":[{"type":"execute","stmt":{"args":[{"type":"float","value":1e999},{"type":"integer","value":3}]}}]}`,
}

// If the fast decoder accepts a request, package hrana decodes that request to the same pipeline.
func TestDecodeMatchesHrana(t *testing.T) {
	for _, text := range simple {
		if _, ok := decodeSimple([]byte(text)); !ok {
			t.Errorf("the fast path rejects %s", text)
		}
	}
	seed := testenv.Seed(t)
	random, corpus := rand.New(rand.NewPCG(seed, 0)), slices.Concat(simple, unusual)
	const alphabet = "{}[]\",:\\u0123456789eE+-. \n\x00\xffntf"
	for i := range 50_000 {
		body := []byte(corpus[i%len(corpus)])
		for range random.IntN(3) {
			at, c := random.IntN(len(body)), alphabet[random.IntN(len(alphabet))]
			switch random.IntN(4) {
			case 0:
				body[at] = c
			case 1:
				body = slices.Insert(body, at, c)
			case 2:
				body = slices.Delete(body, at, at+1)
			// Duplicate up to 59 bytes of the request body, which can produce a repeated JSON field.
			default:
				body = slices.Insert(body, at, slices.Clone(body[at:min(len(body), at+random.IntN(60))])...)
			}
		}
		Summarize(body) // must not panic
		want, err := hrana.FormPipeline.Read(body)
		if got, ok := decodeSimple(body); ok && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Fatalf("%q: got %+v, want %+v, %v", body, got, want, err)
		}
	}
}

func TestSummaryMatchesHrana(t *testing.T) {
	for _, text := range slices.Concat(simple, unusual) {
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

func TestEncodeMatchesHrana(t *testing.T) {
	var row []hrana.Value
	for _, v := range []any{nil, int64(-7), 0.0, 1.5, 1e-7, 1e21, math.Inf(-1), "", "plain", "<\"é\u2028\x01\x7f", "\xff", []byte{}} {
		row = append(row, hrana.ValueOf(v))
	}
	full := &hrana.StmtResult{Cols: []hrana.Col{{Name: "a&b"}, {Name: "c", DeclType: new("TEXT")}}, Rows: [][]hrana.Value{row, {}},
		Affected: 2, RowID: new("5"), Index: hrana.Unset, RowsRead: 3, RowsWritten: 4, DurationMS: 0.012}
	a := &hrana.Answer{Baton: new("s..x"), Results: []hrana.Result{{Type: "error", Error: &hrana.Error{Message: "no"}}}}
	for _, r := range []hrana.Response{
		{Result: full}, {Result: &hrana.StmtResult{}}, {Result: (*hrana.StmtResult)(nil)}, {}, {IsAutocommit: new(true)},
		{Result: &hrana.BatchResult{Results: []*hrana.StmtResult{full, nil}}},
	} {
		a.Results = append(a.Results, hrana.Result{Type: "ok", Response: &r})
	}
	want, err := hrana.FormPipeline.Write(a, nil)
	if got, ok := encodeSimple(a); err != nil || !ok || !bytes.Equal(got, want) {
		t.Errorf("got  %s, %v\nwant %s, %v", got, ok, want, err)
	}
	// Fail if one of these types gains a field, because the hand-written encoder would silently omit it.
	for typ, fields := range map[reflect.Type]int{
		reflect.TypeFor[hrana.Answer](): 3, reflect.TypeFor[hrana.Result](): 3, reflect.TypeFor[hrana.Response](): 3,
		reflect.TypeFor[hrana.StmtResult](): 8, reflect.TypeFor[hrana.Col](): 2, reflect.TypeFor[hrana.Value](): 3,
	} {
		if typ.NumField() != fields {
			t.Errorf("the fields of %s have changed: update encode.go and this test", typ)
		}
	}
}
