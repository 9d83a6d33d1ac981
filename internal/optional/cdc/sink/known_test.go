package sink

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Each scenario is a series of steps. "+t", "-t" and "a>b" are events for a created, dropped and renamed table. Any
// other step is the current schema, which the sink then reads. The tables whose names start with "u" resemble each other.
func TestSuspectTables(t *testing.T) {
	many := func(prefix string) (names string) {
		for i := range maxSetTables + 1 {
			names += fmt.Sprint(",", prefix, i)
		}
		return names
	}
	for _, c := range []struct{ name, steps, want string }{
		{"an old table", "users,uold users,uold,other", ""},
		{"a missed copy", "users,uold users,uold,unew", "unew"},
		{"a suspect stays one", "users users,unew users,unew", "unew"},
		{"an announced table", "users users,unew +unew users,unew", ""},
		{"a renamed old table", "users,uold users,unew uold>unew users,unew", ""},
		{"a reused name", "users,uold -uold users,uold", "uold"},
		{"a source that is created later", "uold uold,users", ""},
		{"a source that has vanished", "users,old old,any old,any", "any"},
		{"a source that was dropped earlier", "users,old old old,any", ""},
		{"many other tables", "users,uold" + many("t") + " users,uold,unew" + many("t"), "unew"},
		{"too many old similar tables", "users" + many("u") + " users" + many("u"), ""},
	} {
		r, err := ParseReceiver("s=nats://h/s#exclude-table-if-exists=users")
		testenv.Must(t, err)
		var known tableSet
		got := ""
		for step := range strings.FieldsSeq(c.steps) {
			if was, name, renamed := strings.Cut(step, ">"); renamed {
				known = known.after(tableChange{Type: "ALTER", ID: name, From: &tableOrigin{ID: was}})
				continue
			} else if kind, event := map[byte]string{'+': "CREATE", '-': "DROP"}[step[0]]; event {
				known = known.after(tableChange{Type: kind, ID: step[1:]})
				continue
			}
			tables := map[string][]string{}
			for name := range strings.SplitSeq(step, ",") {
				tables[name] = []string{"column of " + name[:1]}
			}
			next, suspects := r.selection.survey(known, tables)
			known, got = next, ""
			for _, s := range suspects {
				got += s.Table
			}
		}
		if got != c.want {
			t.Errorf("%s: the suspects are %q, want %q", c.name, got, c.want)
		}
	}
}
