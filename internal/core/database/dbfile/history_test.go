package dbfile

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// A commit's timestamp is never earlier than that of the last logged commit, whatever the local clock
// shows.
func TestNowNeverGoesBack(t *testing.T) {
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	history := &History{name: "app", node: &Shared{TXLog: log, Clock: clock.New()}}
	for i, last := range []time.Time{time.Now().Add(-time.Hour), time.Now().Add(time.Hour)} {
		last = last.Truncate(time.Millisecond)
		h := walstream.Header{Database: "app", Kind: walstream.KindBase, PageSize: 512, PageCount: 1, Time: last, Post: walstream.Position{Epoch: 1, TXID: walstream.TXID(i + 1), Checksum: walstream.ChecksumFlag}}
		if err := log.Base(&h); err != nil {
			t.Fatal(err)
		}
		if now := history.Now(); now.Before(last) || i == 0 && time.Since(now) > time.Minute {
			t.Errorf("after %s it is %s", last, now)
		}
	}
}
