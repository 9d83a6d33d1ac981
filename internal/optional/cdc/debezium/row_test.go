package debezium

import (
	"bytes"
	"encoding/json"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/rows"
)

var (
	testSource = Source{Database: "app", TXID: 7, Commits: 1, Time: time.UnixMilli(1234)}
	testTable  = &rows.Table{Name: "t", Columns: []rows.Column{{Name: "z"}, {Name: "a"}}}
)

func text(s string) rows.Value { return rows.Value{Kind: rows.Text, Bytes: []byte(s)} }
func blob(n int) rows.Value    { return rows.Value{Kind: rows.Blob, Bytes: make([]byte, n)} }

func encode(before, after []rows.Value) []byte {
	return append(testSource.AppendRow(nil, &rows.Event{Op: rows.Update, Table: testTable, Before: before, After: after}), End...)
}

// expectForms checks that event is valid JSON, and that its "source" object ends with the expected text. That
// text holds decoding hints, such as the list of base64-encoded columns.
func expectForms(t *testing.T, event []byte, want string) {
	t.Helper()
	_, got, _ := strings.Cut(string(event), `"commits":1`)
	if want += `},"ts_ms":1234}`; got != want || !json.Valid(event) {
		t.Errorf("the event ends with %s, want %s", got, want)
	}
}

func TestForms(t *testing.T) {
	big, inf := rows.Value{Kind: rows.Integer, Int: 1<<53 + 1}, rows.Value{Kind: rows.Real, Real: math.Inf(1)}
	for _, c := range []struct {
		before, after []rows.Value
		want          string
	}{
		{nil, []rows.Value{text("9007199254740993"), text("+Inf")}, ``},
		{nil, []rows.Value{big, inf}, `,"types":{"z":"integer","a":"real"}`},
		{[]rows.Value{text("\xe9"), blob(1)}, nil, `,"base64":["z","a"],"types":{"z":"text"}`},
		{[]rows.Value{big, blob(1)}, []rows.Value{text(""), blob(2)}, `,"base64":["a"],"types_before":{"z":"integer"}`},
		{[]rows.Value{{}, blob(1)}, []rows.Value{text(Unavailable), blob(maxValueBytes + 1)},
			`,"base64_before":["a"],"unavailable":["a"],"unavailable_before":[]`},
	} {
		event := encode(c.before, c.after)
		expectForms(t, event, c.want)
		if again := withoutColumns(t, event, func(string) bool { return false }); !bytes.Equal(again, event) {
			t.Errorf("decoding and encoding turns\n%s into\n%s", event, again)
		}
	}
}

func TestDefaultValueType(t *testing.T) {
	table := &rows.Table{Name: "t", Columns: []rows.Column{{Name: "a", Default: blob(1)}, {Name: "b", Default: text("AA==")}}}
	event := string(testSource.AppendSchema(nil, &rows.Event{Op: rows.TableCreated, Table: table}))
	if strings.Count(event, "defaultValueType") != 1 || !strings.Contains(event, `"AA==","defaultValueType":"blob"`) {
		t.Error(event)
	}
}

func TestShorten(t *testing.T) {
	long := text(strings.Repeat("<", 3000))
	event := encode([]rows.Value{long, blob(6000)}, []rows.Value{long, blob(6001)})
	for limit, want := range map[int]string{
		30000: `,"base64":["a"]`,
		15000: `,"base64":["a"],"base64_before":[],"unavailable_before":["a"]`,
		12000: `,"base64":["a"],"base64_before":[],"unavailable_before":["z","a"]`,
		7000:  `,"unavailable":["a"]`,
		1000:  `,"unavailable":["z","a"]`,
	} {
		short := Shorten(event, limit)
		if expectForms(t, short, want); len(short) > limit || !bytes.HasPrefix(short, []byte(`{"before":{"z":`)) {
			t.Errorf("limit %d: %d bytes, %.40s", limit, len(short), short)
		}
	}
	for _, other := range []string{"", "[1,2]", `{"source":{"table":"t"},"ddl":"x"}`, `{"after":{"a":1}`} {
		if got := Shorten([]byte(other), 1); string(got) != other {
			t.Errorf("%s became %s", other, got)
		}
	}
}

func TestWithoutColumns(t *testing.T) {
	event := withoutColumns(t, encode([]rows.Value{text("x"), blob(1)}, []rows.Value{text("y"), text("\xe9")}),
		func(column string) bool { return column == "a" })
	if expectForms(t, event, ""); !bytes.HasPrefix(event, []byte(`{"before":{"z":"x"},"after":{"z":"y"},`)) {
		t.Errorf("%s", event)
	}
}

func withoutColumns(t *testing.T, event []byte, drop func(string) bool) []byte {
	t.Helper()
	var e Event
	if err := e.Decode(event); err != nil {
		t.Fatal(err)
	}
	return e.AppendWithout(nil, drop)
}

// An Event that has decoded other events must not retain anything of them.
func TestDecodeForgetsEarlierEvents(t *testing.T) {
	var reused Event
	for _, event := range [][]byte{
		encode([]rows.Value{text("x"), blob(1)}, []rows.Value{text("y"), text("\xe9")}),
		encode(nil, []rows.Value{text("y"), text("z")}),
		encode([]rows.Value{text("y"), text("z")}, nil),
		[]byte(`{"source":{"table":7}}`),
		[]byte(`{"source":{"table":7}}`),
		[]byte(`{"after":{"other":1}}`),
		[]byte(`{"after":{"other":`),
		[]byte(`{"reason":"none"}`),
	} {
		var fresh Event
		wantErr, err := fresh.Decode(event), reused.Decode(event)
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(reused, fresh) {
			t.Errorf("%s: got %+v, %v; want %+v, %v", event, reused, err, fresh, wantErr)
		}
	}
}

func FuzzAppendTextEqualsEncodingJSON(f *testing.F) {
	for _, s := range []string{"", "<&>\x7f", "\"\\/\b\f\n\r\t\x00\x1f", "Größe \u202e\ufffd😀", "a\u2028", "\u2029", "\xff\xed\xa0\x80"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		want := bytes.NewBufferString("x")
		e := json.NewEncoder(want)
		e.SetEscapeHTML(false)
		_ = e.Encode(s)
		if got := string(appendText([]byte("x"), s)) + "\n"; got != want.String() {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
