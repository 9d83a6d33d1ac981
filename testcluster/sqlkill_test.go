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
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// done is the result that [sqlStream.run] returns for a successful statement.
const done = "done"

// sqlStream is a client session in Hrana, the libSQL HTTP protocol. It is not safe for concurrent use.
type sqlStream struct {
	w     *world
	baton string
}

// run executes a statement through n. It returns "done" on success, the Hrana error code if the statement
// fails, hrana.NoPrimary for HTTP 503, and the text of any other error.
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
		s.w.t.Logf("%s: %s", sql, answer.Results[0].Error.Message)
		return answer.Results[0].Error.Code
	}
	return done
}

// begin calls run in the background and returns a channel for the result.
func (s *sqlStream) begin(n *testcluster.Node, sql string) <-chan string {
	answer := make(chan string, 1)
	go func() { answer <- s.run(n, sql) }()
	return answer
}

// sqlCluster is a cluster of three voters and one nonvoting replica, to which clients send SQL.
type sqlCluster struct {
	*world
	replica *testcluster.Node
}

func newSQLCluster(t *testing.T) *sqlCluster {
	w := newWorld(t, 4*time.Minute, testcluster.Options{Size: 4,
		Args: append([]string{"--sql-idle", "1m", "--sql-time", "2m"}, calm...)})
	m := &sqlCluster{w, w.Nodes[3]}
	m.replica.Nonvoter = true
	testenv.Must(w.t, w.Start(w.ctx))
	w.checkSQL(m.replica, "", "CREATE TABLE keys(key, n)")
	return m
}

// addKey returns a statement that inserts one row with the given key. To take time, the statement first counts
// up to the count argument while holding the write lock. If count is -1, it never finishes.
func addKey(key string, count int) string {
	return fmt.Sprintf("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT %d) "+
		"INSERT INTO keys SELECT '%s', count(*) FROM n", count, key)
}

// open starts a SQL session through n, begins a transaction and inserts a row with the given key. It returns
// the session with the transaction still open.
func (m *sqlCluster) open(n *testcluster.Node, key string) *sqlStream {
	m.t.Helper()
	s := &sqlStream{w: m.world}
	if got := s.run(n, "BEGIN IMMEDIATE") + s.run(n, addKey(key, 1)); got != done+done {
		m.t.Fatalf("begin a transaction with %q: %s", key, got)
	}
	return s
}

// checkOutcome restarts dead nodes and checks that a statement's result (got) is among the wanted results. If
// the statement succeeded, exactly one row must have the given key. Otherwise no row may have it.
func (m *sqlCluster) checkOutcome(key, got string, want ...string) {
	m.t.Helper()
	for _, n := range m.Nodes {
		if !n.Running() {
			testenv.Must(m.t, m.StartNode(n))
		}
	}
	testenv.Must(m.t, m.WaitSettled(m.ctx))
	m.t.Logf("%s: %s", key, got)
	if !slices.Contains(want, got) {
		m.t.Errorf("%s: the answer is %s, want %q", key, got, want)
	}
	rows := map[bool]string{true: "n\n1", false: "n\n0"}[got == done]
	m.checkSQL(m.primary(), rows, "SELECT count(*) AS n FROM keys WHERE key = '"+key+"'")
}

// withConn opens n's database file directly, bypassing lsnode, and returns the result of do.
func (m *sqlCluster) withConn(n *testcluster.Node, do func(*app.Conn) bool) bool {
	c, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{Busy: 5 * time.Second})
	testenv.Must(m.t, err)
	defer c.Close()
	return do(c)
}

// waitWriteLock waits until the write lock on n's database is held, or until a statement's result has arrived
// on the answer channel.
func (m *sqlCluster) waitWriteLock(n *testcluster.Node, answer <-chan string) {
	m.t.Helper()
	m.waitUntil("a statement that writes", func() bool {
		return len(answer) > 0 || m.withConn(n, func(c *app.Conn) bool { return app.IsBusy(c.Exec("BEGIN IMMEDIATE; ROLLBACK")) })
	})
}

// otherVoters returns all voters except the given node.
func (m *sqlCluster) otherVoters(but *testcluster.Node) []*testcluster.Node {
	return slices.DeleteFunc(slices.Clone(m.Nodes[:3]), func(n *testcluster.Node) bool { return n == but })
}

// TestSQLWhenPrimaryIsKilled checks the result that a client gets in each of these cases:
//   - The primary dies before the statement is sent: success.
//   - The primary dies within a transaction: TransactionLost.
//   - The primary dies while the statement is writing: OutcomeUnknown.
//   - The primary and a second voter both die: NoPrimary.
func TestSQLWhenPrimaryIsKilled(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	m := newSQLCluster(t)
	// On a busy machine, the replica may send the statement before it notices that the connection is closed. The outcome
	// is then unknown, so try up to three times.
	runAfter := func(name string, fail func(), want string) {
		for try := 1; ; try++ {
			fail()
			key := fmt.Sprint(name, try)
			got := (&sqlStream{w: m.world}).run(m.replica, addKey(key, 1))
			if got != hrana.OutcomeUnknown || try == 3 {
				m.checkOutcome(key, got, want)
				return
			}
			m.checkOutcome(key, got, got)
		}
	}
	runAfter("before", func() { m.primary().Kill() }, done)

	s, old := m.open(m.replica, "within"), m.primary()
	old.Kill()
	m.primary(old)
	if got := s.run(m.replica, addKey("within", 1)); got != hrana.TransactionLost {
		t.Errorf("the next statement of the transaction: %s", got)
	}
	m.checkOutcome("within", s.run(m.replica, "COMMIT"), hrana.TransactionLost)

	answer := (&sqlStream{w: m.world}).begin(m.replica, addKey("while", -1))
	m.waitWriteLock(m.primary(), answer)
	m.primary().Kill()
	m.checkOutcome("while", <-answer, hrana.OutcomeUnknown)

	runAfter("nobody", func() {
		old := m.primary()
		old.Crash()
		m.otherVoters(old)[0].Crash()
	}, hrana.NoPrimary)
}

// TestSQLWhenKilledBeforeMajority kills the primary after a commit but before a quorum has it. The client must
// learn whether the commit survived.
//
// To delay the quorum, the test first kills or suspends the other voters. Suspended voters may still find the
// commit in their socket buffers.
func TestSQLWhenKilledBeforeMajority(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	m := newSQLCluster(t)
	for _, voters := range []struct {
		are        string
		away, back func(*testcluster.Node) error
		want       []string
	}{
		{"dead", func(n *testcluster.Node) error { n.Crash(); return nil }, m.StartNode, []string{hrana.TransactionLost}},
		{"stopped", (*testcluster.Node).Stop, (*testcluster.Node).Cont, []string{done, hrana.TransactionLost}},
	} {
		// The test needs a definite result, but a kill before the primary's response leaves the commit's
		// outcome unknown. Try up to four times.
		for try := 1; ; try++ {
			key, old := fmt.Sprint(voters.are, try), m.primary()
			s := m.open(m.replica, key)
			for _, n := range m.otherVoters(old) {
				testenv.Must(m.t, voters.away(n))
			}
			answer := s.begin(m.replica, "COMMIT")
			m.waitUntil("the commit on the replica", func() bool {
				return len(answer) > 0 || m.withConn(m.replica, func(c *app.Conn) bool {
					return c.Row("SELECT 1 FROM keys WHERE key = '"+key+"'", new(int)) == nil
				})
			})
			// The commit can overtake the response that tells the replica its position. A read in the same SQL
			// worker gives that response time to arrive. Its result does not matter, because the lease may have ended.
			(&sqlStream{w: m.world}).run(old, "SELECT count(*) FROM keys")
			// Suspend the nonvoting replica during the election. Otherwise it could supply the commit that this
			// test is trying to lose. If it noticed the kill first, the election would use up its wait for a primary.
			testenv.Must(m.t, m.replica.Stop())
			old.Kill()
			for _, n := range m.otherVoters(old) {
				testenv.Must(m.t, voters.back(n))
			}
			m.primary(old, m.replica)
			testenv.Must(m.t, m.replica.Cont())
			got := <-answer
			if got != hrana.OutcomeUnknown || try == 4 {
				m.checkOutcome(key, got, voters.want...)
				break
			}
			testenv.Must(m.t, m.StartNode(old))
			testenv.Must(m.t, m.WaitSettled(m.ctx))
		}
	}
}

// TestSQLWhenTheWayBreaks sends writes through a follower to a healthy primary, and interrupts the
// forwarding. Each write must succeed exactly once.
//
// First the follower's connection to the primary breaks during a statement, both outside and inside a
// transaction. Then the follower dies, and the client commits through another node.
func TestSQLWhenTheWayBreaks(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	m := newSQLCluster(t)
	broken := func(s *sqlStream, key string) string {
		answer := s.begin(m.replica, addKey(key, 3_000_000))
		worker := m.primary()
		m.waitUntil("a worker that counts", func() bool { return len(answer) > 0 || workerBusy(worker) })
		testenv.Must(m.t, breakConnections(m.replica, worker))
		return <-answer
	}
	m.checkOutcome("alone", broken(&sqlStream{w: m.world}, "alone"), done)

	s := m.open(m.replica, "first")
	if got := broken(s, "second"); got != done {
		t.Errorf("a statement within a transaction: %s", got)
	}
	m.checkOutcome("second", s.run(m.replica, "COMMIT"), done)

	s = m.open(m.replica, "moved")
	m.replica.Kill()
	m.checkOutcome("moved", s.run(m.otherVoters(m.primary())[0], "COMMIT"), done)
}

// workerBusy reports whether n's SQL worker process uses more than one clock tick of user CPU time during the
// next 100 ms.
func workerBusy(n *testcluster.Node) bool {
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

// breakConnections shuts down the TCP connections that one node (from) has opened to another node's cluster
// port (to). It simulates a router that drops their state.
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
		if errors.Is(err, unix.EBADF) { // the descriptor was closed in the meantime
			continue
		} else if err != nil {
			return fmt.Errorf("take a socket of node %s: %w", from.Name, err)
		}
		peer, _ := unix.Getpeername(fd)
		if at, ok := peer.(*unix.SockaddrInet4); ok && at.Port == int(netip.MustParseAddrPort(to.Listen).Port()) {
			_ = unix.Shutdown(fd, unix.SHUT_RDWR) // the connection may already be closed
		}
		_ = unix.Close(fd)
	}
	return err
}
