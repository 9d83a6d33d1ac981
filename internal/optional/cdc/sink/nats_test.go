package sink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// natsServer starts a JetStream server that stores its streams in dir. Port 0 picks a free port.
func natsServer(t *testing.T, dir string, port int) *server.Server {
	t.Helper()
	if port == 0 {
		port = server.RANDOM_PORT
	}
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: port, JetStream: true, StoreDir: dir, NoSigs: true, NoLog: true})
	testenv.Must(t, err)
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(dbtest.Soon) {
		t.Fatal("the NATS server does not start")
	}
	return s
}

// streamOf connects to s and creates the test stream if it does not exist.
func streamOf(t *testing.T, s *server.Server) jetstream.Stream {
	t.Helper()
	nc, err := nats.Connect(s.ClientURL())
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	testenv.Must(t, err)
	stream, err := js.CreateOrUpdateStream(t.Context(),
		jetstream.StreamConfig{Name: "changes", Subjects: []string{"shop.eu.>"}, AllowBatchPublish: true})
	testenv.Must(t, err)
	return stream
}

// TestNATS checks that the stream holds each change exactly once, despite failovers and a restart of the
// NATS server.
func TestNATS(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := cdctest.New(t)
	w.Commit(cdctest.Tables+"; CREATE TABLE \"a.b *\"(x); INSERT INTO \"a.b *\" VALUES(1)", false)
	w.Commit("INSERT INTO pairs VALUES(1,'a',1),(2,'a',1),(3,'a',1)", false) // pairs is a WITHOUT ROWID table
	c := &cluster{offsets: map[Pair]string{}}
	nodes := []member{c.newMember(t, w), c.newMember(t, w)}
	dir := t.TempDir()
	ns := natsServer(t, dir, 0)
	receiver := "stream=" + ns.ClientURL() + "/shop.eu#from=start"
	s, end := send(t, nodes[0], receiver)
	testenv.Eventually(t, "a word on what is missing", func() bool {
		is := s.Status("app")[0]
		return is.Err != nil && strings.Contains(is.Err.Error(), "nats stream add NAME --subjects 'shop.eu.>'")
	})
	stream := streamOf(t, ns)
	r := rand.New(rand.NewPCG(1, 1))
	for i := range 4 {
		for range 15 {
			w.Commit(cdctest.RandomSQL(r, true), false)
		}
		testenv.Eventually(t, "more messages", func() bool { return messages(t, stream) > uint64(10*i) })
		c.setSaveError(errDead)
		end()
		if i == 2 {
			port := ns.Addr().String()[len("127.0.0.1:"):]
			ns.Shutdown()
			ns.WaitForShutdown()
			var number int
			_, err := fmt.Sscan(port, &number)
			testenv.Must(t, err)
			ns = natsServer(t, dir, number)
			stream = streamOf(t, ns)
		}
		c.setSaveError(nil)
		s, end = send(t, nodes[i%2], receiver)
	}
	w.Commit("INSERT INTO orders(id,status,note) VALUES(1000,'large',printf('%.*c',2000000,'<')),(1001,'last',NULL)", false)
	shop := cdctest.NewCopy(t)
	consumer, err := stream.OrderedConsumer(t.Context(), jetstream.OrderedConsumerConfig{})
	testenv.Must(t, err)
	ids, subjects := map[string]bool{}, map[string]bool{}
	for last, newest := "", false; last != "shop.eu.app" || !newest; {
		ctx, cancel := context.WithTimeout(t.Context(), dbtest.Soon)
		m, err := consumer.Next(jetstream.FetchContext(ctx))
		cancel()
		if err != nil {
			t.Fatalf("after %s: %v; %+v", last, err, s.Status("app"))
		}
		last = m.Subject()
		subjects[last] = true
		newest = newest || strings.Contains(string(m.Data()), `"key":{"id":1001}`)
		id := m.Headers().Get("Nats-Msg-Id")
		if ids[id] {
			t.Errorf("%s came twice", id)
		}
		ids[id] = true
		shop.Apply(m.Headers().Get("Lsnode-Id"), m.Headers().Get("Lsnode-Event"), m.Data())
	}
	w.Commit("UPDATE orders SET note='__debezium_unavailable_value' WHERE id=1000", false)
	if got, want := cdctest.Dump(t, shop.Conn), cdctest.Dump(t, w.Conn); got != want {
		t.Errorf("got\n%.3000s\nwant\n%.3000s", got, want)
	}
	for _, want := range []string{"shop.eu.app", "shop.eu.app.orders", "shop.eu.app.a%2Eb%20%2A"} {
		if !subjects[want] {
			t.Errorf("nothing on %s: %v", want, subjects)
		}
	}
	t.Logf("%d messages", len(ids))
}

func messages(t *testing.T, s jetstream.Stream) uint64 {
	info, err := s.Info(t.Context())
	testenv.Must(t, err)
	return info.State.Msgs
}

// TestFit checks that fit replaces only the longest values and rejects an event that cannot be made small
// enough.
func TestFit(t *testing.T) {
	long := strings.Repeat("x", 5000)
	m := message{Data: []byte(`{"before":null,"after":{"a":"` + long + `","b":"<&>","c":` + `"` + long[:900] + `"},"key":{"rowid":1}}`)}
	testenv.Must(t, m.fit(2000))
	var got struct{ After map[string]string }
	testenv.Must(t, json.Unmarshal(m.Data, &got))
	if got.After["a"] != "__debezium_unavailable_value" || got.After["b"] != "<&>" || got.After["c"] != long[:900] || !strings.Contains(string(m.Data), "<&>") {
		t.Errorf("%s", m.Data)
	}
	m.Data = []byte(`{"key":{"a":"` + long + `"}}`)
	if err := m.fit(2000); err == nil || !strings.Contains(err.Error(), "exclude-table=NAME") {
		t.Error(err)
	}
	if got := retryDelay(time.Second, 0, &retryAfterError{errDead, 100 * 24 * time.Hour}); got != maxRetryAfter {
		t.Errorf("waits for %v", got)
	}
}

// A row that exceeds the stream's max_msg_size is shortened. If it still does not fit, the error in the
// status names that setting.
func TestStreamMessageSize(t *testing.T) {
	w, m, _, _ := newSetup(t, "INSERT INTO orders VALUES(1,'kept',printf('%.*c',100000,'x'))")
	ns := natsServer(t, t.TempDir(), 0)
	nc, err := nats.Connect(ns.ClientURL())
	testenv.Must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	testenv.Must(t, err)
	stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "s", Subjects: []string{"s.>"}, MaxMsgSize: 8 << 10})
	testenv.Must(t, err)
	s, _ := send(t, m, "s="+ns.ClientURL()+"/s")
	testenv.Eventually(t, "the shortened row", func() bool {
		last, err := stream.GetLastMsgForSubject(t.Context(), "s.app.orders")
		return err == nil && strings.Contains(string(last.Data), `"kept"`)
	})
	// This row cannot be made to fit. Its long value is the primary key, and the event's "key" field is never
	// shortened.
	w.Commit("INSERT INTO named VALUES(printf('%.*c',10000,'k'),1)", false)
	testenv.Eventually(t, "an error", func() bool { return strings.Contains(fmt.Sprint(s.Status("app")[0].Err), "max_msg_size") })
}

// storedMessages returns all messages of a stream.
func storedMessages(t *testing.T, s jetstream.Stream) (all []*jetstream.RawStreamMsg) {
	t.Helper()
	for seq := range messages(t, s) {
		m, err := s.GetMsg(t.Context(), seq+1)
		testenv.Must(t, err)
		all = append(all, m)
	}
	return all
}

// A sink that has fallen behind sends small transactions together. A pause does not hold back the events before it.
func TestNATSSendsABacklogInWindowsUpToAPause(t *testing.T) {
	w, m, _, _ := newSetup(t, "CREATE TABLE users(id INTEGER PRIMARY KEY, name, secret)")
	ns := natsServer(t, t.TempDir(), 0)
	stream := streamOf(t, ns)
	receiver := "s=" + ns.ClientURL() + "/shop.eu#exclude-column=users.secret"
	_, end := send(t, m, receiver)
	testenv.Eventually(t, "the snapshot", func() bool {
		all := storedMessages(t, stream)
		return len(all) > 0 && all[len(all)-1].Header.Get("Lsnode-Event") == "complete"
	})
	end()
	const commits = 300
	snapshot := messages(t, stream)
	for i := range commits {
		w.Commit(fmt.Sprintf("INSERT INTO users VALUES(%d,'n','s')", i), false)
	}
	w.Commit("CREATE TABLE new_users(id INTEGER PRIMARY KEY, name, secret)", false)
	testenv.Eventually(t, "the change log", func() bool {
		found, _ := m.feed.HasTable("new_users")
		return found
	})

	s, _ := send(t, m, receiver)
	testenv.Eventually(t, "the pause", func() bool { return errors.Is(s.Status("app")[0].Err, errExclusion) })
	all, spanning := storedMessages(t, stream)[snapshot:], 0
	if len(all) != 2*commits {
		t.Fatalf("got %d events before the pause, want %d", len(all), 2*commits)
	}
	for i := range commits {
		row := all[2*i]
		if !strings.Contains(string(row.Data), fmt.Sprintf(`"key":{"id":%d}`, i)) {
			t.Fatalf("row %d is %s", i, row.Data)
		}
		if row.Header.Get(jetstream.ExpectedLastMsgIDHeader) != "" {
			spanning++
		}
	}
	if spanning == 0 {
		t.Error("no window spans two transactions")
	}
	if got, want := s.Status("app")[0].Offset, all[len(all)-1].Header.Get("Lsnode-Id"); got != want {
		t.Errorf("the offset is %s, want %s", got, want)
	}
}

// If a stream fills up within a batch, the offset shows the last event that it stored. Nothing is therefore resent
// after a long stall.
func TestNATSOffsetAdvancesWithinABatch(t *testing.T) {
	_, m, _, _ := newSetup(t, "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<400) INSERT INTO orders(id) SELECT i FROM n")
	ns := natsServer(t, t.TempDir(), 0)
	nc, err := nats.Connect(ns.ClientURL())
	testenv.Must(t, err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	testenv.Must(t, err)
	stream, err := js.CreateStream(t.Context(),
		jetstream.StreamConfig{Name: "s", Subjects: []string{"s.>"}, MaxMsgs: 200, Discard: jetstream.DiscardNew, AllowBatchPublish: true})
	testenv.Must(t, err)
	s, _ := send(t, m, "s="+ns.ClientURL()+"/s")
	testenv.Eventually(t, "an error", func() bool { return strings.Contains(fmt.Sprint(s.Status("app")[0].Err), "maximum messages") })
	last, err := stream.GetMsg(t.Context(), 200)
	testenv.Must(t, err)
	if got, want := s.Status("app")[0].Offset, last.Header.Get("Lsnode-Id"); got != want {
		t.Errorf("the offset is %s, want %s", got, want)
	}
}
