package pull

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/txlog"
)

var _ Log = (*txlog.Log)(nil)

func openLog(t testing.TB) *txlog.Log {
	t.Helper()
	l, err := txlog.Open(t.TempDir(), txlog.Options{SegmentSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// A growing log is copied to another node record for record, even though the connections keep breaking.
func TestLogIsCopiedToAnotherNode(t *testing.T) {
	r := wiretest.Seeded(t)
	from, to := openLog(t), openLog(t)
	const n = 300
	base := walstream.Header{Database: "db", Kind: walstream.KindBase, PageSize: 4096, PageCount: 10, Post: wiretest.At(1, 1)}
	for _, l := range []*txlog.Log{from, to} {
		if err := l.Base(&base); err != nil {
			t.Fatal(err)
		}
	}
	all := make([]uint32, 400)
	for i := range all {
		all[i] = uint32(i + 1)
	}
	ctx := wiretest.TimeoutContext(t)
	var wg sync.WaitGroup
	defer wg.Wait()
	end := walstream.Position{Epoch: 2, TXID: n}
	wg.Go(func() {
		pre := base.Post
		for i := walstream.TXID(2); i <= n; i++ {
			pages := []uint32{1, 2, 1 + uint32(i)}[:1+i%3]
			if i%50 == 0 {
				pages = all // large enough to need several records
			}
			x := wiretest.Txn(r, "db", i, 4096, pages...)
			x.PageCount, x.Pre, x.Post = 1000, pre, wiretest.At(pre.Epoch, i)
			if err := from.Append(x, nil); err != nil {
				t.Error(err)
				return
			}
			pre = x.Post
			if i == n/2 {
				x = &walstream.Txn{Header: x.Header, Pages: walstream.NoPages}
				x.Kind, x.Pre, x.Post.Epoch = walstream.KindEpoch, pre, 2
				pre = x.Post
				if err := from.Append(x, nil); err != nil {
					t.Error(err)
					return
				}
			}
		}
	})

	breakAt := wiretest.Seeded(t) // a separate random source, because the writer goroutine uses r
	port, _ := serve(t, ServerConfig{Log: from})
	m := &wiretest.Meter{Limit: func() int64 { return 10_000 + breakAt.Int64N(2<<20) }}
	c := NewClient(ClientConfig{Dial: m.Dialer(port.Dial)})
	breaks := 0
	for to.Last("db").Compare(end) < 0 {
		for x, err := range c.Since(ctx, Since{Database: "db", After: to.Last("db"), Until: end, Follow: true}) {
			if ctx.Err() != nil {
				t.Fatal(ctx.Err())
			}
			if err != nil {
				breaks++
				break
			}
			if x.Txn.Post.TXID%2 == 0 {
				_, err = to.AppendRecords(x.Records())
			} else {
				_, err = to.AppendStream(&x.Txn.Header, x.Txn.Pages)
			}
			if err != nil {
				t.Logf("append: %v", err) // the connection broke within a transaction
			}
		}
	}
	t.Logf("copied over %d connections that broke", breaks)
	// The log is about 6 MB and a connection breaks after at most about 2 MB, so at least two connections must
	// break.
	if breaks < 2 {
		t.Error("the connections were too good")
	}
	if to.Last("db") != from.Last("db") {
		t.Errorf("copied up to %v of %v", to.Last("db"), from.Last("db"))
	}
	if _, err := pull(ctx, NewClient(ClientConfig{Dial: port.Dial}), Since{Database: "db"}); !errors.Is(err, txlog.ErrTruncated) {
		t.Errorf("from before the base: %v, want ErrTruncated", err)
	}
	compareLogs(t, from, to, base.Post)
}

func compareLogs(t *testing.T, a, b *txlog.Log, after walstream.Position) {
	t.Helper()
	var theirs [][]byte
	for rec, err := range b.Records("db", after) {
		if err != nil {
			t.Fatal(err)
		}
		theirs = append(theirs, append([]byte(nil), rec...))
	}
	n := 0
	for rec, err := range a.Records("db", after) {
		if err != nil {
			t.Fatal(err)
		}
		if n >= len(theirs) || string(rec) != string(theirs[n]) {
			t.Fatalf("record %d differs", n)
		}
		n++
	}
	if n != len(theirs) {
		t.Errorf("%d records, want %d", len(theirs), n)
	}
}

// A client can wait for a transaction that is not in the server's log yet. The test requests the log up to TXID
// 2 while it concurrently appends that transaction.
func TestAnnouncedBeforeItIsLogged(t *testing.T) {
	r := wiretest.Seeded(t)
	log := openLog(t)
	if err := log.Append(wiretest.Txn(r, "db", 1, 4096, 1), nil); err != nil {
		t.Fatal(err)
	}
	_, c := serve(t, ServerConfig{Log: log})
	got := make(chan error, 1)
	ctx, cancel := context.WithCancel(wiretest.TimeoutContext(t))
	defer cancel()
	go func() {
		all, err := pull(ctx, c, Since{Database: "db", After: wiretest.At(1, 1), Until: wiretest.At(1, 2), Follow: true})
		if err == nil && (len(all) != 1 || all[0] != wiretest.At(1, 2)) {
			err = errors.New("got something else")
		}
		got <- err
	}()
	if err := log.Append(wiretest.Txn(r, "db", 2, 4096, 1, 2), nil); err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Error(err)
	}
}
