package hrana

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"testing"
)

// TestValuesRoundTrip checks that SQLite values survive JSON encoding unchanged, and that malformed values
// are rejected.
func TestValuesRoundTrip(t *testing.T) {
	for _, want := range []any{
		nil, int64(0), int64(math.MaxInt64), int64(math.MinInt64), 0.1, -1e300, math.Inf(1), math.Inf(-1),
		"", "é\"\x00", []byte{}, []byte{0, 255, 7, 1},
	} {
		text, err := json.Marshal(ValueOf(want))
		if err != nil {
			t.Fatal(err)
		}
		var v Value
		if err := json.Unmarshal(text, &v); err != nil {
			t.Fatal(err)
		}
		if got, err := v.Native(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %#v, %v, want %#v", text, got, err, want)
		}
	}
	for text, want := range map[string]any{
		`{"type":"blob","base64":"AQI="}`:  []byte{1, 2},
		`{"type":"integer","value":12}`:    int64(12),
		`{"type":"integer","value":"1.5"}`: nil,
		`{"type":"float","value":"1"}`:     nil,
		`{"type":"text"}`:                  nil,
		`{"type":"date","value":"x"}`:      nil,
	} {
		var v Value
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			t.Fatal(err)
		}
		if got, err := v.Native(); !reflect.DeepEqual(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: %#v, %v", text, got, err)
		}
	}
	if got := ValueOf("\xff"); got.Type != "blob" {
		t.Errorf("text that is not UTF-8 goes as %+v", got)
	}
}

func TestStatementParameters(t *testing.T) {
	for param, want := range map[string]any{
		`{"base64":"AAEC"}`: []byte{0, 1, 2}, `{"base64":"AQ=="}`: []byte{1}, `{"base64":""}`: []byte{},
		`9223372036854775807`: int64(math.MaxInt64), `1.0`: 1.0, `-1e999`: math.Inf(-1), `true`: int64(1), `null`: nil,
	} {
		p, err := FormStatements.Read([]byte(`{"statements":[{"q":"SELECT ?","params":[` + param + `]}]}`))
		if err != nil {
			t.Fatalf("%s: %v", param, err)
		}
		if got, err := p.Requests[0].Stmt.Args[0].Native(); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %#v, %v, want %#v", param, got, err, want)
		}
	}
	for _, param := range []string{`[1]`, `{}`, `{"a":1}`, `{"base64":1}`, `{"base64":"*"}`, `{"base64":"AA","a":1}`} {
		for _, params := range []string{`[` + param + `]`, `{"v":` + param + `}`} {
			if _, err := FormStatements.Read([]byte(`{"statements":[{"q":"SELECT :v","params":` + params + `}]}`)); err == nil {
				t.Errorf("params %s are accepted", params)
			}
		}
	}
}

func TestBaton(t *testing.T) {
	for _, b := range []Baton{NewBaton("n1", false, false), NewBaton("", true, false), NewBaton("n1", true, true), NewBaton("n1", false, true)} {
		if got := ParseBaton(b.String()); got != b {
			t.Errorf("%s: %+v, want %+v", b, got, b)
		}
	}
	if got := ParseBaton("something else"); got != (Baton{}) {
		t.Errorf("no baton is read as %+v", got)
	}
}

// TestIndexInText checks that filling in a response's transaction ID does not corrupt user data. The ID
// replaces a placeholder in the JSON, and a column name or value may look just like that placeholder.
func TestIndexInText(t *testing.T) {
	text := `"replication_index":"@"`
	body, err := json.Marshal(StmtResult{Cols: []Col{{Name: text}}, Rows: [][]Value{{ValueOf(text)}}, Index: Unset})
	if err != nil {
		t.Fatal(err)
	}
	was, is := IndexText(42)
	var got StmtResult
	if err := json.Unmarshal(bytes.ReplaceAll(body, was, is), &got); err != nil {
		t.Fatal(err)
	}
	if got.Index.Number() != 42 || got.Cols[0].Name != text || got.Rows[0][0].Value != text {
		t.Errorf("%+v", got)
	}
	var p Pipeline
	if err := json.Unmarshal([]byte(`{"requests":[{"type":"execute","stmt":{"replication_index":7}},{"type":"batch","batch":{"steps":[],"replication_index":"9"}}]}`), &p); err != nil || p.Seen() != 9 {
		t.Errorf("seen %d, %v", p.Seen(), err)
	}
}

// After a failed request, a client may still believe that it is in a transaction. The response's baton (session
// token) must then have its Transaction flag set. The flag makes the server reject the transaction's remaining
// statements instead of running them in autocommit mode.
func TestFailed(t *testing.T) {
	text := func(s string) *string { return &s }
	open := NewBaton("n1", true, true).String()
	for _, tt := range []struct {
		name string
		p    Pipeline
		open bool
	}{
		{"a statement", Pipeline{Requests: []Request{{Type: "execute", Stmt: &Stmt{SQL: text("INSERT INTO t VALUES(1)")}}}}, false},
		{"in a transaction", Pipeline{Baton: open, Requests: []Request{{Type: "execute", Stmt: &Stmt{SQL: text("COMMIT")}}}}, true},
		{"begins one", Pipeline{Requests: []Request{{Type: "sequence", SQL: text("SELECT 1; begin")}}}, true},
		{"begins one in a batch", Pipeline{Requests: []Request{{Type: "batch", Batch: &Batch{Steps: []Step{{Stmt: Stmt{SQL: text("SAVEPOINT a")}}}}}}}, true},
	} {
		got := tt.p.Failed(&Error{Code: OutcomeUnknown, Message: "lost"})
		if ParseBaton(*got.Baton).Transaction != tt.open || len(got.Results) != len(tt.p.Requests) || got.Results[0].Error.Code != OutcomeUnknown {
			t.Errorf("%s: %+v", tt.name, got)
		}
		if strings.HasPrefix(tt.p.Baton, "t") && !ParseBaton(*got.Baton).NoKeys {
			t.Errorf("%s: foreign keys are on again", tt.name)
		}
	}
}

func TestSQLiteCodes(t *testing.T) {
	for number, want := range map[int]string{1: "SQLITE_ERROR", 5: "SQLITE_BUSY", 19 | 8<<8: "SQLITE_CONSTRAINT", 28: "SQLITE_WARNING", 101: "SQLITE_ERROR"} {
		if got := SQLiteCode(number); got != want {
			t.Errorf("%d: %s, want %s", number, got, want)
		}
	}
	for code, want := range map[string]int{"SQLITE_CONSTRAINT": 19, NoPrimary: 1, "SQLITE_ERROR": 1} {
		if got := (&Error{Code: code}).SQLiteNumber(); got != want {
			t.Errorf("%s: %d, want %d", code, got, want)
		}
	}
}
