package testcluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sql/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// done is what a [sqlStream] makes of an answer without an error.
const done = "done"

// sqlStream is a client's connection. One goroutine uses it at a time.
type sqlStream struct {
	w     *world
	baton string
}

// run has a node run a statement, and returns done or the code of the error.
func (s *sqlStream) run(n *testcluster.Node, sql string) string {
	token, err := api.ReadToken(filepath.Join(s.w.Nodes[0].DataDir, api.TokenFile))
	if err != nil {
		return err.Error()
	}
	pipeline, _ := json.Marshal(hrana.Pipeline{Baton: s.baton,
		Requests: []hrana.Request{{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql}}}})
	body, err := (&api.Client{Address: n.HTTP, Token: token}).SQL(s.w.ctx, testcluster.DatabaseName, pipeline, "majority", 0)
	var answer struct {
		Baton   string
		Results []struct{ Error *hrana.Error }
	}
	if refused := new(api.Error); errors.As(err, &refused) && refused.Code == http.StatusServiceUnavailable {
		return hrana.NoPrimary
	} else if err = errors.Join(err, json.Unmarshal(body, &answer)); err != nil {
		return err.Error()
	}
	if s.baton = answer.Baton; answer.Results[0].Error != nil {
		return answer.Results[0].Error.Code
	}
	return done
}

// begin is run that doesn't wait for the answer.
func (s *sqlStream) begin(n *testcluster.Node, sql string) <-chan string {
	answer := make(chan string, 1)
	go func() { answer <- s.run(n, sql) }()
	return answer
}

// moments is three voters, and a read replica that clients ask.
type moments struct {
	*world
	replica *testcluster.Node
}

func newMoments(t *testing.T) *moments {
	w := newWorld(t, 4*time.Minute, testcluster.Options{Size: 4,
		Args: append([]string{"--sql-idle", "1m", "--sql-time", "2m"}, calm...)})
	m := &moments{w, w.Nodes[3]}
	m.replica.Nonvoter = true
	w.must(w.Start(w.ctx))
	w.says(m.replica, "", "CREATE TABLE keys(key, n)")
	return m
}

// addKey adds a row with a key, after SQLite has counted so far with the write lock held; -1: for ever.
func addKey(key string, count int) string {
	return fmt.Sprintf("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT %d) "+
		"INSERT INTO keys SELECT '%s', count(*) FROM n", count, key)
}

// open returns a stream whose transaction has added a row.
func (m *moments) open(n *testcluster.Node, key string) *sqlStream {
	m.t.Helper()
	s := &sqlStream{w: m.world}
	if got := s.run(n, "BEGIN IMMEDIATE") + s.run(n, addKey(key, 1)); got != done+done {
		m.t.Fatalf("begin a transaction with %q: %s", key, got)
	}
	return s
}

// answered checks an answer, and that the row is there once if it says so, and else not at all. Nodes that are dead
// are started before.
func (m *moments) answered(key, got string, want ...string) {
	m.t.Helper()
	for _, n := range m.Nodes {
		if !n.Running() {
			m.must(m.StartNode(n))
		}
	}
	m.must(m.WaitSettled(m.ctx))
	m.t.Logf("%s: %s", key, got)
	if !slices.Contains(want, got) {
		m.t.Errorf("%s: the answer is %s, want %q", key, got, want)
	}
	rows := map[bool]string{true: "n\n1", false: "n\n0"}[got == done]
	m.says(m.primary(), rows, "SELECT count(*) AS n FROM keys WHERE key = '"+key+"'")
}

// ask runs a statement on a node's file, past lsnode.
func (m *moments) ask(n *testcluster.Node, do func(*app.Conn) bool) bool {
	c, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{})
	m.must(err)
	defer c.Close() // nothing was written
	return do(c)
}

// writes waits until somebody has the write lock on a node, or has been answered.
func (m *moments) writes(n *testcluster.Node, answer <-chan string) {
	m.t.Helper()
	m.soon("a statement that writes", func() bool {
		return len(answer) > 0 || m.ask(n, func(c *app.Conn) bool { return app.IsBusy(c.Exec("BEGIN IMMEDIATE; ROLLBACK")) })
	})
}

// otherVoters returns the voters but one.
func (m *moments) otherVoters(but *testcluster.Node) []*testcluster.Node {
	return slices.DeleteFunc(slices.Clone(m.Nodes[:3]), func(n *testcluster.Node) bool { return n == but })
}

// The primary is killed before it has a statement, within a transaction, and while a statement writes.
func TestSQLWhenPrimaryIsKilled(t *testing.T) {
	t.Parallel()
	m := newMoments(t)
	m.primary().Kill()
	m.answered("before", (&sqlStream{w: m.world}).run(m.replica, addKey("before", 1)), done)

	s, old := m.open(m.replica, "within"), m.primary()
	old.Kill()
	m.primary(old)
	if got := s.run(m.replica, addKey("within", 1)); got != hrana.TransactionLost {
		t.Errorf("the next statement of the transaction: %s", got)
	}
	m.answered("within", s.run(m.replica, "COMMIT"), hrana.TransactionLost)

	answer := (&sqlStream{w: m.world}).begin(m.replica, addKey("while", -1))
	m.writes(m.primary(), answer)
	m.primary().Kill()
	m.answered("while", <-answer, hrana.OutcomeUnknown)

	old = m.primary()
	old.Crash()
	m.otherVoters(old)[0].Crash()
	m.answered("nobody", (&sqlStream{w: m.world}).run(m.replica, addKey("nobody", 1)), hrana.NoPrimary)
}

// The primary is killed after a commit, and before a majority has it. The next one says whether it has it: voters that
// were dead have not, those that stood still may find it in what was sent to them.
func TestSQLWhenKilledBeforeMajority(t *testing.T) {
	t.Parallel()
	m := newMoments(t)
	for _, voters := range []struct {
		are        string
		away, back func(*testcluster.Node) error
		want       []string
	}{
		{"dead", func(n *testcluster.Node) error { n.Crash(); return nil }, m.StartNode, []string{hrana.TransactionLost}},
		{"stopped", (*testcluster.Node).Stop, (*testcluster.Node).Cont, []string{done, hrana.TransactionLost}},
	} {
		// The kill may come before the primary has named the commit, and an election may last longer than a client waits.
		for try := 1; ; try++ {
			key, old := fmt.Sprint(voters.are, try), m.primary()
			s := m.open(m.replica, key)
			for _, n := range m.otherVoters(old) {
				m.must(voters.away(n))
			}
			answer := s.begin(m.replica, "COMMIT")
			m.soon("the commit on the replica", func() bool {
				return len(answer) > 0 || m.ask(m.replica, func(c *app.Conn) bool {
					return c.Row("SELECT 1 FROM keys WHERE key = '"+key+"'", new(int)) == nil
				})
			})
			old.Kill()
			m.must(m.replica.Stop()) // or they would get the commit there
			for _, n := range m.otherVoters(old) {
				m.must(voters.back(n))
			}
			m.primary(old, m.replica)
			m.must(m.replica.Cont())
			got := <-answer
			if got != hrana.OutcomeUnknown || try == 4 {
				m.answered(key, got, voters.want...)
				break
			}
			m.must(m.StartNode(old))
			m.must(m.WaitSettled(m.ctx))
		}
	}
}

// The primary lives. The connection to it breaks while a statement runs, alone or in a transaction; or the node that
// was asked dies, and the client goes on at another one.
func TestSQLWhenTheWayBreaks(t *testing.T) {
	t.Parallel()
	m := newMoments(t)
	broken := func(s *sqlStream, key string) string {
		answer := s.begin(m.replica, addKey(key, 3_000_000))
		worker := m.primary()
		m.soon("a worker that counts", func() bool { return len(answer) > 0 || counts(worker) })
		m.must(breakConnections(m.replica, worker))
		return <-answer
	}
	m.answered("alone", broken(&sqlStream{w: m.world}, "alone"), done)

	s := m.open(m.replica, "first")
	if got := broken(s, "second"); got != done {
		t.Errorf("a statement within a transaction: %s", got)
	}
	m.answered("second", s.run(m.replica, "COMMIT"), done)

	s = m.open(m.replica, "moved")
	m.replica.Kill()
	m.answered("moved", s.run(m.otherVoters(m.primary())[0], "COMMIT"), done)
}

// counts tells whether a node's worker for SQL uses a processor.
func counts(n *testcluster.Node) bool {
	used := func() (ticks int) {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", n.PID()))
		for _, list := range lists {
			children, _ := os.ReadFile(list)
			for child := range strings.FieldsSeq(string(children)) {
				command, _ := os.ReadFile("/proc/" + child + "/cmdline")
				if stat, _ := os.ReadFile("/proc/" + child + "/stat"); strings.Contains(string(command), "sql-worker") {
					if fields := strings.Fields(string(stat)); len(fields) > 13 {
						ticks, _ = strconv.Atoi(fields[13])
					}
				}
			}
		}
		return ticks
	}
	before := used()
	time.Sleep(100 * time.Millisecond)
	return used() > before+1
}

// breakConnections ends the connections that one node has made to another, as a router does that forgets them.
func breakConnections(from, to *testcluster.Node) error {
	process, err := unix.PidfdOpen(from.PID(), 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", from.PID()))
	for _, file := range files {
		number, _ := strconv.Atoi(file.Name())
		if link, _ := os.Readlink(fmt.Sprintf("/proc/%d/fd/%d", from.PID(), number)); !strings.HasPrefix(link, "socket:") {
			continue
		}
		fd, err := unix.PidfdGetfd(process, number, 0)
		if errors.Is(err, unix.EBADF) { // it was closed meanwhile
			continue
		} else if err != nil {
			return fmt.Errorf("take a socket of node %s: %w", from.Name, err)
		}
		peer, _ := unix.Getpeername(fd)
		if at, ok := peer.(*unix.SockaddrInet4); ok && at.Port == int(netip.MustParseAddrPort(to.Listen).Port()) {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // it may have ended by itself
		}
		_ = unix.Close(fd)
	}
	return err
}
