package sink

import (
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// One redactor gets all events, so that the test also covers what it caches between tables and rows.
func TestRedactorMatchesNamesWhateverTheirEscapesAndCase(t *testing.T) {
	r, err := ParseReceiver("s=nats://host/s#exclude-column=users.secret&exclude-column=users.a%22b%0A&exclude-column=*.bad%FF")
	testenv.Must(t, err)
	columns := redactor{selection: r.selection}
	for _, tt := range []struct {
		table, column string // as JSON text
		sent          bool
	}{
		{`other`, `secret`, true},
		{`users`, `secret`, false},
		{`users`, `secrets`, true},
		{`USERS`, `SeCrEt`, false},
		{`\u0055sers`, `s\u0045cret`, false},
		{`users`, `A\"b\n`, false},
		{`users`, `a\u0022b\u000a`, false},
		{`other`, `secret`, true},
		{`other`, `bad\ufffd`, false},
		{`other`, "BAD\xff", false},
	} {
		row := `{"id":1,"` + tt.column + `":"value"}`
		e := changelog.Event{Type: changelog.Change, Data: []byte(`{"before":` + row + `,"after":` + row +
			`,"op":"u","key":{"id":1},"source":{"table":"` + tt.table + `","base64":["` + tt.column + `"]}}`)}
		testenv.Must(t, columns.decode(e))
		data, err := columns.redact(e)
		testenv.Must(t, err)
		if strings.Contains(string(data), "value") != tt.sent || strings.Contains(string(data), "base64") != tt.sent {
			t.Errorf("%s.%s: got %s", tt.table, tt.column, data)
		}
	}
	if columns.decode(changelog.Event{Type: changelog.Change, Data: []byte(`{"after":{"secret":1},"source":`)}) == nil {
		t.Error("a malformed event is accepted")
	}
}

// A narrowed row must equal the redacted whole row, and a key must be checked whenever its kind changes.
func TestNarrowedRowsEqualRedactedRows(t *testing.T) {
	_, m, _, _ := newSetup(t, `CREATE TABLE t(Secret, k TEXT PRIMARY KEY, b);
		INSERT INTO t VALUES(x'01','a',x'02'), (1<<60,'b',1), ('s',NULL,2), ('s',NULL,x''), (x'03','c',1<<60), (1,'d',NULL)`)
	r, err := ParseReceiver("s=nats://host/s#table=t&exclude-column=T.secret")
	testenv.Must(t, err)
	snapshot := func(filter changelog.Filter) (all []string, narrowed []bool) {
		columns := redactor{selection: r.selection}
		_ = m.feed.FollowFilter(t.Context(), changelog.Start, filter, func(e changelog.Event) error {
			if e.Type == changelog.Complete {
				return errDead
			}
			testenv.Must(t, columns.decode(e))
			data, err := columns.redact(e)
			if e.Type == changelog.Change {
				all, narrowed = append(all, string(data)), append(narrowed, e.Narrowed)
			}
			return err
		})
		return all, narrowed
	}
	var want []string
	testenv.Eventually(t, "all rows", func() bool {
		want, _ = snapshot(changelog.Filter{Tables: []string{"t"}})
		return len(want) == 6
	})
	got, narrowed := snapshot(r.selection.filter())
	if !slices.Equal(got, want) || !slices.Equal(narrowed, []bool{false, true, false, true, false, true}) {
		t.Errorf("got %v, narrowed %v\nwant %v", got, narrowed, want)
	}
}
