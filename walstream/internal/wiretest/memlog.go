package wiretest

import (
	"fmt"
	"iter"
	"slices"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// MemLog is an in-memory transaction log for one database.
type MemLog struct {
	mu       sync.Mutex
	db       string
	first    walstream.Position
	Txns     []LoggedTxn
	appended chan struct{}
}

type LoggedTxn struct {
	walstream.Header
	Records [][]byte
}

func NewMemLog(db string) *MemLog { return &MemLog{db: db, appended: make(chan struct{})} }

func (l *MemLog) Append(t testing.TB, x *walstream.Txn) {
	t.Helper()
	recs := Records(t, x)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Txns = append(l.Txns, LoggedTxn{x.Header, recs})
	close(l.appended)
	l.appended = make(chan struct{})
}

// Drop drops the oldest n transactions.
func (l *MemLog) Drop(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first = l.Txns[n-1].Post
	l.Txns = l.Txns[n:]
}

func (l *MemLog) Databases() []string { return []string{l.db} }

func (l *MemLog) First(string) walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first
}

func (l *MemLog) Last(db string) walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	if db != l.db || len(l.Txns) == 0 {
		return walstream.Position{}
	}
	return l.Txns[len(l.Txns)-1].Post
}

func (l *MemLog) Durable(db string) walstream.Position { return l.Last(db) }

func (l *MemLog) Notify(string) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.appended
}

func (l *MemLog) Records(_ string, after walstream.Position) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		rest, err := l.after(after)
		if err != nil {
			yield(nil, err)
			return
		}
		for _, x := range rest {
			for _, b := range x.Records {
				if !yield(b, nil) {
					return
				}
			}
		}
	}
}

func (l *MemLog) after(p walstream.Position) ([]LoggedTxn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p == l.first {
		return slices.Clone(l.Txns), nil
	}
	if p.TXID < l.first.TXID {
		return nil, fmt.Errorf("%w: the oldest is %v", txlog.ErrTruncated, l.first)
	}
	for i, x := range l.Txns {
		if x.Post == p {
			return slices.Clone(l.Txns[i+1:]), nil
		}
	}
	return nil, fmt.Errorf("%w: %v", txlog.ErrNotOnTimeline, p)
}
