package extension

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// levelScript is a Python script that runs steps on a connection with lsnode.so. The step TRACE sets a trace callback.
// The script prints the outcome of each step that starts with a question mark: its first value, if it returns one.
const levelScript = `
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL; CREATE TABLE t(x); CREATE VIRTUAL TABLE words USING fts5(x)")
db.execute("ATTACH ? AS second", [sys.argv[2]])
db.executescript("PRAGMA second.synchronous = OFF; PRAGMA second.journal_mode = WAL; CREATE TABLE second.u(x)")
db.enable_load_extension(True)
db.load_extension(sys.argv[3])
for step in sys.argv[4].split("; "):
	if step == "TRACE":
		db.set_trace_callback(len)
	elif not step.startswith("?"):
		db.execute(step).fetchall()
	else:
		try:
			rows = db.execute(step[1:]).fetchall()
			print(rows[0][0] if rows else "ok")
		except sqlite3.DatabaseError as e:
			print("waited" if str(e) == "warning message" else e)
`

// The node confirms no commit, so a commit fails exactly if it waits.
func TestTransactionLevelAppliesToItsTransactionOnly(t *testing.T) {
	testenv.Extended(t, "starts many processes")
	python, library := testenv.Python(t), installLibrary(t)
	const (
		unimportant = "BEGIN; SELECT lsnode_transaction_waits('no'); "
		important   = "SELECT lsnode_commit_waits('no'); BEGIN; SELECT lsnode_transaction_waits('majority'); "
		write       = "INSERT INTO t VALUES(1); "
		writeSecond = "INSERT INTO u VALUES(1); "
		check       = "?INSERT INTO t VALUES(2)"
	)
	for _, tt := range []struct{ name, steps, want string }{
		{"weaker", unimportant + write + writeSecond + "?COMMIT; " + check, "ok waited"},
		{"weaker twice", unimportant + write + "?COMMIT; " + unimportant + write + "?COMMIT", "ok ok"},
		{"stronger", important + write + "?COMMIT; " + check, "waited ok"},
		{"trace before the level", "TRACE; BEGIN; ?SELECT lsnode_transaction_waits('no'); " + write + "?COMMIT; " + check, "majority waited waited"},
		{"result without a trace", "BEGIN; ?SELECT lsnode_transaction_waits('no')", "no"},
		{"trace in the transaction", unimportant + "TRACE; " + write + "?COMMIT; " + check, "waited waited"},
		{"trace before a rollback", unimportant + "TRACE; ROLLBACK; " + check, "waited"},
		{"trace after a rollback", unimportant + "ROLLBACK; TRACE; " + check, "waited"},
		{"trace after the commit", unimportant + write + "?COMMIT; TRACE; ?" + writeSecond + check, "ok waited waited"},
		{"stronger, trace before the level", "TRACE; " + important + write + "?COMMIT; " + check, "waited ok"},
		{"stronger twice, with a trace", "TRACE; " + important + writeSecond + "?COMMIT; " + important + write + "?COMMIT", "waited waited"},
		{"stronger, trace in the transaction", important + "TRACE; " + write + "?COMMIT; " + check, "waited ok"},
		{"stronger, trace after the commit", important + write + "?COMMIT; TRACE; " + check, "waited ok"},
		// A full-text index runs statements of its own during COMMIT.
		{"weaker with an index", unimportant + "INSERT INTO words VALUES('tea'); ?COMMIT; " + check, "ok waited"},
		{"stronger with an index", important + "INSERT INTO words VALUES('tea'); ?COMMIT; " + check, "waited ok"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			first, second := filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")
			startServer(t, &rejectingNode{}, first)
			startServer(t, &rejectingNode{}, second)
			output := runProgram(t, python, "-c", levelScript, first, second, library, tt.steps)
			if got := strings.Join(strings.Fields(output), " "); got != tt.want {
				t.Errorf("%s: got %q, want %q", tt.steps, got, tt.want)
			}
		})
	}
}
