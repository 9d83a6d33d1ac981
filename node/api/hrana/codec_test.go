package hrana

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// singleStatements holds requests that must not need reflection.
var singleStatements = []string{
	`{"requests":[{"type":"execute","stmt":{"sql":"SELECT 1"}},{"type":"close"}]}`,
	`{"baton":null,"requests":[{"type":"execute","stmt":{"sql":"SELECT ?\n \u003c \"é\\\/","args":[],"named_args":[],"want_rows":true}}]}`,
	` { "baton" : "t.n1.x" , "requests" : [ { "stmt" : { "want_rows" : false , "sql" : "" } , "type" : "execute" } ] } `,
	`{"requests":[{"type":"execute","stmt":{"sql":"x","args":[{"type":"integer","value":"12"},{"type":"float","value":-1.5e3},` +
		`{"type":"null"},{"type":"blob","base64":"AA"}],"named_args":[{"name":"a","value":{"type":"text","value":"\t"}}]}}]}`,
}

// regular holds further requests that must not need encoding/json.
var regular = []string{
	`{"requests":[{"type":"batch","batch":{"steps":[{"condition":{"type":"and","conds":[{"type":"not","cond":{"type":"ok","step":1}}]},` +
		`"stmt":{"sql_id":7,"replication_index":"17"}}],"replication_index":23}},{"type":"sequence","sql":"\ud83d\ude00","want_rows":true}]}`,
	`{"requests":[null,{"type":null,"stmt":{"sql":null,"args":[null,{"value":null,"base64":null},{"value":[{"a":true}]}],"replication_index":null}}]}`,
}

var unusual = []string{
	`{"requests":[{"type":"execute","stmt":{"sql":"a","args":[{"type":"text","value":"x"}]},"stmt":{"args":[{"type":"null"}]}}]}`,
	`{"Baton":"a\u002eb","requests":[{"type":"execute","stmt":{"sql":"\ud83d\ude00 \ud83d","replication_index":"17"}}]}`,
	`{"requests":[{"type":"batch","batch":{"steps":[{"stmt":{"sql":"\"baton\":\"x\""}}],"replication_index":23}}],"baton":"b"}`,
	`{"requests":[{"type":"execute","stmt":{"args":[{"type":"float","value":1e999},{"type":"integer","value":3}]}}]}`,
	`{"requests":[{"type":"execute","stmt":{"SQL":"a","ſql":"b","namedargs":1,"sql_id":-0}}],"unknown":[{}]}`,
	`{"requests":[{"type":"execute","stmt":{"sql":"a"},"stmt":null}],"baton":"b","baton":null}`,
	`{"requests":[{"type":"execute","stmt":{"sql":"a"},"stmt":{"want_rows":false}}]}`,
	`{"requests":[{"type":"execute","stmt":{"sql":"a"}}],"requests":[{"type":"close"}]}`,
	`{"requests":[{"stmt":{"args":null}}]}`,
	`{"requests":[{"stmt":{"want_rows":null}}]}`,
	`{"requests":[{"stmt":null}]}`,
	`{"requests":[{"stmt":{"named_args":[{"value":{"type":"text","value":"a"},"value":{"value":1},"value":null}]}}]}`,
}

func TestRegularRequestsUseTheFastDecoder(t *testing.T) {
	for _, text := range slices.Concat(singleStatements, regular) {
		if err := jsonv2.Unmarshal([]byte(text), new(Pipeline), decoding); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestSingleStatementsNeedNoReflection(t *testing.T) {
	for _, text := range singleStatements {
		if _, ok := readSimple([]byte(text)); !ok {
			t.Errorf("%s is left to Unmarshal", text)
		}
	}
}

func TestDecodingMatchesEncodingJSON(t *testing.T) {
	seed := testenv.Seed(t)
	random, corpus := rand.New(rand.NewPCG(seed, 0)), slices.Concat(singleStatements, regular, unusual)
	const alphabet = "{}[]\",:\\u0123456789eE+-. \n\x00\xffntf"
	for i := range 20_000 {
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
		want := new(Pipeline)
		wantErr := json.Unmarshal(body, want)
		for _, decode := range []func([]byte) (*Pipeline, error){Unmarshal[Pipeline], FormPipeline.Read} {
			if got, err := decode(body); fmt.Sprint(err) != fmt.Sprint(wantErr) || !reflect.DeepEqual(got, want) {
				t.Fatalf("%q: got %+v, %v; want %+v, %v", body, got, err, want, wantErr)
			}
		}
	}
}

// natives holds SQLite values whose encoding is easy to get wrong.
var natives = []any{
	nil, int64(0), int64(math.MinInt64), 0.0, math.Copysign(0, -1), 1.5, 1e-7, 1e21, 5e-324, math.MaxFloat64, math.Inf(1), math.Inf(-1),
	math.NaN(), "", "plain", "<&>\"\\é\u2028\u2029\u202e\x00\x01\n\x7f", []byte{}, []byte{0xfb, 0xff},
}

// withoutNeedlessEscapes removes the escapes that only encoding/json writes.
var withoutNeedlessEscapes = strings.NewReplacer(`\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\ufffd`, "\ufffd").Replace

func TestMarshalMatchesEncodingJSON(t *testing.T) {
	var row []Value
	for _, v := range natives {
		row = append(row, ValueOf(v))
	}
	full := &StmtResult{Cols: []Col{{Name: "a&b\xff"}, {Name: "c", DeclType: new("TEXT")}}, Rows: [][]Value{row, {}},
		Affected: 2, RowID: new("5"), Index: Unset, RowsRead: 3, RowsWritten: 4, DurationMS: 0.012}
	messages := []any{Answer{Baton: new("s..x"), Results: []Result{{Type: "ok", Response: &Response{Result: full}}}},
		Response{Result: (*StmtResult)(nil)}, Response{Result: struct{}{}}, Value{Value: ""}}
	for _, zero := range []any{
		Pipeline{}, Request{}, Stmt{}, NamedArg{}, Batch{}, Step{}, Condition{}, Answer{}, Result{}, Response{}, StmtResult{}, Col{},
		BatchResult{}, Description{}, Param{}, Error{}, Cursor{}, CursorHead{}, Entry{}, Value{},
	} {
		messages = append(messages, zero, withEmptyFields(reflect.TypeOf(zero)))
	}
	for _, message := range messages {
		want, err := json.Marshal(message)
		testenv.Must(t, err)
		if got, err := Marshal(message); err != nil || string(got) != withoutNeedlessEscapes(string(want)) {
			t.Errorf("%T:\ngot  %s, %v\nwant %s", message, got, err, want)
		}
	}
}

// withEmptyFields returns a struct whose pointers and slices are empty but not nil.
func withEmptyFields(typ reflect.Type) any {
	message := reflect.New(typ).Elem()
	for _, field := range message.Fields() {
		switch field.Kind() {
		case reflect.Pointer:
			field.Set(reflect.New(field.Type().Elem()))
		case reflect.Slice:
			field.Set(reflect.MakeSlice(field.Type(), 0, 0))
		}
	}
	return message.Interface()
}

func TestAppendValueMatchesMarshal(t *testing.T) {
	for _, v := range natives {
		want, err := Marshal(ValueOf(v))
		if got := AppendValue(nil, v); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %s, want %s, %v", got, want, err)
		}
	}
}

func TestAppendValueDoesNotAllocate(t *testing.T) {
	b, text, n := make([]byte, 0, 1000), strings.Repeat("é", 100), rand.Int64()
	if allocations := testing.AllocsPerRun(10, func() { AppendValue(AppendValue(b, text), n) }); allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}
