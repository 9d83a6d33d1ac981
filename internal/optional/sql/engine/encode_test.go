package engine

import (
	"reflect"
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestEncodeAnswerMatchesMarshal(t *testing.T) {
	const text = "<a&b>\"\\é\u2028\x00\n\xff"
	full := &stmtResult{
		Cols:     []hrana.Col{{Name: text, DeclType: new(text)}, {}},
		Rows:     encodedRows(`[[{"type":"text","value":"\u2028"},{"type":"float","value":1e999}]]`),
		Affected: 2, RowID: new("-5"), Index: hrana.Unset, RowsRead: 3, RowsWritten: 4, DurationMS: 0.012,
	}
	for field, value := range reflect.ValueOf(*full).Fields() {
		if value.IsZero() {
			t.Fatalf("the sample lacks the field %s", field.Name)
		}
	}
	ok := func(result any) hrana.Result {
		return hrana.Result{Type: "ok", Response: &hrana.Response{Type: "execute", Result: result}}
	}
	for name, c := range map[string]struct {
		results []hrana.Result
		simple  bool
	}{
		"statements":     {[]hrana.Result{ok(full), ok(&stmtResult{Cols: []hrana.Col{}}), ok(nil)}, true},
		"no requests":    {[]hrana.Result{}, true},
		"nil results":    {nil, false},
		"nil columns":    {[]hrana.Result{ok(&stmtResult{})}, false},
		"nil result":     {[]hrana.Result{ok((*stmtResult)(nil))}, false},
		"batch":          {[]hrana.Result{ok(full), ok(&batchResult{Results: []*stmtResult{full}})}, false},
		"error":          {[]hrana.Result{ok(full), {Type: "error", Error: &hrana.Error{Message: text}}}, false},
		"get_autocommit": {[]hrana.Result{{Type: "ok", Response: &hrana.Response{IsAutocommit: new(false)}}}, false},
	} {
		for _, baton := range []*string{nil, new("s..x")} {
			answer := &hrana.Answer{Baton: baton, Results: c.results}
			want, err := hrana.Marshal(answer)
			testenv.Must(t, err)
			if got, err := encodeAnswer(answer, 0); err != nil || string(got) != string(want) {
				t.Errorf("%s:\ngot  %s, %v\nwant %s", name, got, err, want)
			}
			if got := isSimple(answer); got != c.simple {
				t.Errorf("%s: isSimple returns %t", name, got)
			}
		}
	}
}
