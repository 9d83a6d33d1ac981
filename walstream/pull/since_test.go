package pull

import (
	"context"
	"errors"
	"iter"
	"net"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// pull reads all transactions that c.Since yields. It returns the end position of each transaction, and any
// error.
func pull(ctx context.Context, c *Client, q Since) (got []walstream.Position, err error) {
	for x, err := range c.Since(ctx, q) {
		if err != nil {
			return got, err
		}
		for _, err := range x.Txn.Pages {
			if err != nil {
				return got, err
			}
		}
		got = append(got, x.Txn.Post)
	}
	return got, nil
}

func TestSinceRangesAndErrors(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	for i := walstream.TXID(1); i <= 10; i++ {
		log.Append(t, wiretest.Txn(r, "db", i, 4096, 1, 2))
	}
	log.Drop(2)
	_, c := serve(t, ServerConfig{Log: log})
	for _, test := range []struct {
		name        string
		q           Since
		first, last walstream.TXID // first and last TXID expected; 0 if no transaction is expected
		err         error
	}{
		{"from the oldest", Since{Database: "db", After: wiretest.At(1, 2)}, 3, 10, nil},
		{"from the middle", Since{Database: "db", After: wiretest.At(1, 7)}, 8, 10, nil},
		{"at the end", Since{Database: "db", After: wiretest.At(1, 10)}, 0, 0, nil},
		{"a part", Since{Database: "db", After: wiretest.At(1, 4), Until: wiretest.At(1, 6)}, 5, 6, nil},
		{"a part already there", Since{Database: "db", After: wiretest.At(1, 4), Until: wiretest.At(1, 4)}, 0, 0, nil},
		{"a part, following", Since{Database: "db", After: wiretest.At(1, 4), Until: wiretest.At(1, 6), Follow: true}, 5, 6, nil},
		{"too old", Since{Database: "db", After: wiretest.At(1, 1)}, 0, 0, txlog.ErrTruncated},
		{"too old, following", Since{Database: "db", After: wiretest.At(1, 1), Follow: true}, 0, 0, txlog.ErrTruncated},
		{"beyond, following", Since{Database: "db", After: wiretest.At(1, 11), Follow: true}, 0, 0, txlog.ErrNotOnTimeline},
		{"from the beginning", Since{Database: "db"}, 0, 0, txlog.ErrTruncated},
		{"beyond", Since{Database: "db", After: wiretest.At(1, 11)}, 0, 0, txlog.ErrNotOnTimeline},
		{"another line", Since{Database: "db", After: wiretest.At(2, 5)}, 0, 0, txlog.ErrNotOnTimeline},
		{"another database", Since{Database: "bd", After: wiretest.At(1, 5)}, 0, 0, ErrUnknownDatabase},
		{"no name", Since{Database: "../db", After: wiretest.At(1, 5)}, 0, 0, ErrRefused},
	} {
		t.Run(test.name, func(t *testing.T) {
			got, err := pull(wiretest.TimeoutContext(t), c, test.q)
			if !errors.Is(err, test.err) {
				t.Fatalf("error %v, want %v", err, test.err)
			}
			var want []walstream.Position
			for i := test.first; i <= test.last && i > 0; i++ {
				want = append(want, wiretest.At(1, i))
			}
			if len(got) != len(want) {
				t.Fatalf("got %v, want %v", got, want)
			}
			for i := range want {
				if got[i] != want[i] {
					t.Errorf("got %v, want %v", got[i], want[i])
				}
			}
		})
	}
}

// Sequential pulls reuse one connection, and still work if the connection is closed after each response.
func TestPullsShareAConnection(t *testing.T) {
	log := wiretest.NewMemLog("db")
	log.Append(t, wiretest.Txn(wiretest.Seeded(t), "db", 1, 4096, 1, 2))
	for closes, want := range map[bool]int{false: 1, true: 5} {
		port, _ := serve(t, ServerConfig{Log: log})
		var conns []net.Conn
		c := NewClient(ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			conn, err := port.Dial(ctx)
			conns = append(conns, conn)
			return conn, err
		}})
		for range 5 {
			if got, err := pull(wiretest.TimeoutContext(t), c, Since{Database: "db", After: log.First("db")}); err != nil || len(got) != 1 {
				t.Fatalf("pulled %v: %v", got, err)
			}
			if closes {
				conns[len(conns)-1].Close()
			}
		}
		// Allow extra connections: on a busy machine an idle one may time out.
		if len(conns) < want || len(conns) > want+2 {
			t.Errorf("closed after each answer: %t: %d connections, want %d", closes, len(conns), want)
		}
	}
}

func TestHeads(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	log.Append(t, wiretest.Txn(r, "db", 1, 4096, 1))
	log.Append(t, wiretest.Txn(r, "db", 2, 4096, 1))
	log.Drop(1)
	_, c := serve(t, ServerConfig{Log: log})
	heads, err := c.Heads(wiretest.TimeoutContext(t))
	if err != nil {
		t.Fatal(err)
	}
	want := Head{Database: "db", First: wiretest.At(1, 1), Last: wiretest.At(1, 2), Durable: wiretest.At(1, 2)}
	if len(heads) != 1 || heads[0] != want {
		t.Errorf("got %v, want %v", heads, want)
	}
}

func TestFollowGetsWhatIsAppended(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	log.Append(t, wiretest.Txn(r, "db", 1, 4096, 1))
	port, _ := serve(t, ServerConfig{Log: log, PingInterval: time.Millisecond})
	var m wiretest.Meter
	c := NewClient(ClientConfig{Dial: m.Dialer(port.Dial)})
	ctx, cancel := context.WithCancelCause(wiretest.TimeoutContext(t))
	defer cancel(nil)
	var wg sync.WaitGroup
	defer wg.Wait()
	next := walstream.TXID(1)
	enough := errors.New("enough")
	for x, err := range c.Since(ctx, Since{Database: "db", Follow: true}) {
		if errors.Is(err, enough) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		if x.Txn.Post != wiretest.At(1, next) {
			t.Fatalf("got %v, want %v", x.Txn.Post, wiretest.At(1, next))
		}
		next++
		if next == 30 {
			cancel(enough)
			continue
		}
		i := next
		wg.Go(func() {
			for before := m.In.Load(); m.In.Load() == before && ctx.Err() == nil; { // wait for a ping
				time.Sleep(time.Millisecond)
			}
			log.Append(t, wiretest.Txn(r, "db", i, 4096, 1))
		})
	}
	t.Fatal("following ended without a reason")
}

// The client rejects a gap in the peer's log.
func TestTransactionsMustJoinUp(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	for _, i := range []walstream.TXID{1, 2, 4} {
		log.Append(t, wiretest.Txn(r, "db", i, 4096, 1))
	}
	_, c := serve(t, ServerConfig{Log: log})
	got, err := pull(wiretest.TimeoutContext(t), c, Since{Database: "db"})
	if len(got) != 2 || !errors.Is(err, ErrProtocol) {
		t.Errorf("got %v and %v, want two and ErrProtocol", got, err)
	}
}

// generatedLog is a log of one large transaction that is generated as it is read.
type generatedLog struct {
	*wiretest.MemLog
	x *walstream.Txn
}

func (l generatedLog) Last(string) walstream.Position { return l.x.Post }

func (l generatedLog) Records(string, walstream.Position) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		stop := errors.New("stop")
		err := walstream.Encode(l.x, func(b []byte) error {
			if !yield(b, nil) {
				return stop
			}
			return nil
		})
		if err != nil && err != stop {
			yield(nil, err)
		}
	}
}

func TestLargeTransactionIsPulledInBoundedMemory(t *testing.T) {
	const pageSize, pages = 4096, 64 << 20 / 4096
	content := wiretest.Page(wiretest.Seeded(t), pageSize)
	x := wiretest.Txn(wiretest.Seeded(t), "db", 1, pageSize, pages)
	x.Pages = func(yield func(walstream.Page, error) bool) {
		for no := uint32(1); no <= pages; no++ {
			content[0], content[1] = byte(no), byte(no>>8)
			if !yield(walstream.Page{No: no, Data: content}, nil) {
				return
			}
		}
	}
	_, c := serve(t, ServerConfig{Log: generatedLog{wiretest.NewMemLog("db"), x}})
	runtime.GC()
	var before, now runtime.MemStats
	runtime.ReadMemStats(&before)
	var most uint64
	for got, err := range c.Since(wiretest.TimeoutContext(t), Since{Database: "db", Until: wiretest.At(1, 1)}) {
		if err != nil {
			t.Fatal(err)
		}
		if got.Record != nil || got.Txn.Post.Checksum != 0 {
			t.Errorf("a large transaction came whole, or its checksum before its pages: %v", got.Txn.Header)
		}
		n := uint32(0)
		for p, err := range got.Txn.Pages {
			if err != nil {
				t.Fatal(err)
			}
			n++
			if p.No != n || p.Data[0] != byte(n) || p.Data[1] != byte(n>>8) {
				t.Fatalf("page %d is %d", n, p.No)
			}
			if n%2048 == 0 {
				runtime.GC()
				runtime.ReadMemStats(&now)
				most = max(most, now.HeapAlloc)
			}
		}
		if n != pages || got.Txn.Post != wiretest.At(1, 1) {
			t.Errorf("%d pages up to %v", n, got.Txn.Post)
		}
		for _, err := range got.Txn.Pages {
			if err == nil {
				t.Error("pages could be walked over twice")
			}
		}
	}
	t.Logf("64 MiB pulled with %d KiB more on the heap", (int64(most)-int64(before.HeapAlloc))>>10)
	if most > before.HeapAlloc+16<<20 {
		t.Errorf("heap grew from %d to %d bytes", before.HeapAlloc, most)
	}
}

func TestLargeTransactionNotWalkedIsSkipped(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	all := make([]uint32, 500)
	for i := range all {
		all[i] = uint32(i + 1)
	}
	log.Append(t, wiretest.Txn(r, "db", 1, 4096, all...))
	log.Append(t, wiretest.Txn(r, "db", 2, 4096, 7))
	_, c := serve(t, ServerConfig{Log: log})
	var n, pages int
	for x, err := range c.Since(wiretest.TimeoutContext(t), Since{Database: "db"}) {
		if err != nil {
			t.Fatal(err)
		}
		if n++; n == 1 {
			for range x.Txn.Pages {
				if pages++; pages == 10 {
					break
				}
			}
		}
	}
	if n != 2 || pages != 10 {
		t.Errorf("%d transactions, %d pages", n, pages)
	}
}

// A transaction interrupted by a broken connection must not appear complete.
func TestBrokenConnectionWithinLargeTransaction(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	all := make([]uint32, 1000)
	for i := range all {
		all[i] = uint32(i + 1)
	}
	log.Append(t, wiretest.Txn(r, "db", 1, 4096, all...))
	port, _ := serve(t, ServerConfig{Log: log})
	m := &wiretest.Meter{Limit: func() int64 { return 1 << 20 }}
	c := NewClient(ClientConfig{Dial: m.Dialer(port.Dial)})
	for x, err := range c.Since(wiretest.TimeoutContext(t), Since{Database: "db"}) {
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				t.Errorf("got %v", err)
			}
			return
		}
		var last error
		for _, err := range x.Txn.Pages {
			last = err
		}
		if last == nil || x.Txn.Post.Checksum != 0 {
			t.Errorf("the walk ended with %v, checksum %v", last, x.Txn.Post.Checksum)
		}
	}
	t.Error("the pull ended without an error")
}

func TestStalledPeersAreDropped(t *testing.T) {
	testenv.Extended(t, "is slow")
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	for i := walstream.TXID(1); i <= 100; i++ {
		log.Append(t, wiretest.Txn(r, "db", i, 65536, 1, 2, 3))
	}
	s, err := NewServer(ServerConfig{Log: log, Snapshot: newMemDB(r, 4096, 10).snapshot,
		Stall: 100 * time.Millisecond, PingInterval: 10 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	for name, behave := range map[string]func(l *link) error{
		"says nothing":         func(*link) error { return nil },
		"says half a frame":    func(l *link) error { _, err := l.conn.Write([]byte{0, 0, 0}); return err },
		"asks nothing":         func(l *link) error { return l.sendNow(frameHello, encodeHello(1, 1)) },
		"doesn't take records": requestThenStall(frameSince, (&sinceRequest{database: "db"}).encode()),
		"answers no ping":      requestThenStall(frameSince, (&sinceRequest{database: "db", after: wiretest.At(1, 100), follow: true}).encode()),
		"compares nothing":     requestThenStall(frameRepair, (&repairRequest{database: "db"}).encode()),
	} {
		t.Run(name, func(t *testing.T) {
			theirs, ours := net.Pipe() // unbuffered, so a write blocks until it is read
			defer theirs.Close()
			ended := make(chan error, 1)
			go func() { ended <- s.Serve(t.Context(), ours) }()
			if err := behave(newLink(theirs, wiretest.Timeout)); err != nil {
				t.Fatal(err)
			}
			if name == "answers no ping" {
				go func() {
					l := newLink(theirs, wiretest.Timeout)
					for {
						if _, _, err := l.receive(wire.MaxMessage); err != nil {
							return
						}
					}
				}()
			}
			select {
			case err := <-ended:
				if err == nil {
					t.Error("the server ended without an error")
				}
			case <-time.After(wiretest.Timeout):
				t.Fatal("the server still waits")
			}
		})
	}
}

// requestThenStall returns a client that exchanges hellos, sends one request and then does nothing.
func requestThenStall(t frameType, payload []byte) func(*link) error {
	return func(l *link) error {
		if err := l.sendNow(frameHello, encodeHello(1, 1)); err != nil {
			return err
		}
		if _, err := l.expect(frameHello, maxControl); err != nil {
			return err
		}
		return l.sendNow(t, payload)
	}
}

func TestStalledServerIsNoticed(t *testing.T) {
	theirs, ours := net.Pipe()
	defer theirs.Close()
	c := NewClient(ClientConfig{Stall: 50 * time.Millisecond, Dial: func(context.Context) (net.Conn, error) { return ours, nil }})
	if _, err := pull(wiretest.TimeoutContext(t), c, Since{Database: "db"}); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestVersionsAreNegotiated(t *testing.T) {
	s, err := NewServer(ServerConfig{Log: wiretest.NewMemLog("db"), Snapshot: newMemDB(wiretest.Seeded(t), 4096, 1).snapshot})
	if err != nil {
		t.Fatal(err)
	}
	theirs, ours := net.Pipe()
	defer theirs.Close()
	go s.Serve(t.Context(), ours)
	l := newLink(theirs, wiretest.Timeout)
	if err := l.sendNow(frameHello, encodeHello(2, 7)); err != nil {
		t.Fatal(err)
	}
	_, err = l.expect(frameHello, maxControl)
	if !errors.Is(err, walstream.ErrVersion) || !strings.Contains(err.Error(), "pull protocol 2 to 7, but this node uses 1; upgrade the older node") {
		t.Errorf("a client of the future got %v", err)
	}
}

// The client rejects a server that supports only newer protocol versions.
func TestServerOfLaterVersion(t *testing.T) {
	theirs, ours := net.Pipe()
	defer theirs.Close()
	go func() {
		l := newLink(ours, wiretest.Timeout)
		_, err := l.expect(frameHello, maxControl)
		if err == nil {
			_, _, err = l.receive(maxControl)
		}
		if err == nil {
			err = l.sendNow(frameHello, encodeHello(3, 4))
		}
		if err != nil {
			// The fake server has failed. Close the connection, so that the client stops waiting and the test
			// fails on the unexpected error.
			ours.Close()
		}
	}()
	err := sendRequest(newLink(theirs, wiretest.Timeout), frameHeads, nil)
	if !errors.Is(err, walstream.ErrVersion) || !strings.Contains(err.Error(), "peer supports pull protocol 3 to 4, but this node uses 1; upgrade the older node") {
		t.Errorf("got %v", err)
	}
}

func TestLeavingAWalkWhoseContextEnded(t *testing.T) {
	r := wiretest.Seeded(t)
	log := wiretest.NewMemLog("db")
	log.Append(t, wiretest.Txn(r, "db", 1, 4096, 1))
	log.Append(t, wiretest.Txn(r, "db", 2, 4096, 1))
	_, c := serve(t, ServerConfig{Log: log})
	ctx, cancel := context.WithCancel(wiretest.TimeoutContext(t))
	defer cancel()
	n := 0
	for _, err := range c.Since(ctx, Since{Database: "db"}) {
		if err != nil {
			t.Fatal(err)
		}
		n++
		cancel()
		break // the runtime panics if Since yields again after this
	}
	if n != 1 {
		t.Errorf("%d transactions", n)
	}
}
