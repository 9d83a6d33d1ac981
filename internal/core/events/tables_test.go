package events

import (
	"encoding/json"
	"fmt"
	"testing"
)

func TestTables(t *testing.T) {
	var long []string
	for i := range 1000 {
		long = append(long, fmt.Sprint("table", i))
	}
	for _, tt := range []struct {
		names         []string
		json          string
		orders, notes bool
	}{
		{nil, `[]`, false, false},
		{[]string{"orders", "it's <odd>, \n"}, `["orders","it's \u003codd\u003e, \n"]`, true, false},
		{[]string{"Notes"}, `["Notes"]`, false, true},
		{long, `["*"]`, true, true},
	} {
		e := Event{Type: Commit, Tables: TablesOf(tt.names)}
		b, err := e.encode()
		if err != nil {
			t.Fatal(err)
		}
		var said struct{ Tables json.RawMessage }
		if err := json.Unmarshal(b, &said); err != nil || string(said.Tables) != tt.json {
			t.Errorf("%.50q: %s, %v", tt.names, b, err)
		}
		if back, err := Decode(b); err != nil || back != e {
			t.Errorf("%.50q came back as %+v, %v", tt.names, back, err)
		}
		if e.Tables.Touch([]string{"x", "orders"}) != tt.orders || e.Tables.Touch([]string{"notes"}) != tt.notes {
			t.Errorf("%.50q: orders %v, notes %v", tt.names, e.Tables.Touch([]string{"orders"}), e.Tables.Touch([]string{"notes"}))
		}
	}
	if b, err := (Event{Type: Role}).encode(); err != nil || string(b) != `{"time":"0001-01-01T00:00:00Z","type":"role","node":""}` {
		t.Errorf("an event of something else: %s, %v", b, err)
	}
	if _, err := Decode([]byte(`{"type":"commit","tables":7}`)); err == nil {
		t.Error("a number is taken for names")
	}
}
