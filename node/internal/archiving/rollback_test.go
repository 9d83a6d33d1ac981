package archiving

import (
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// A destination is behind unless the log shows that its next commit came after the requested time.
func TestArchiveBehind(t *testing.T) {
	log, err := txlog.Open(t.TempDir(), txlog.Options{Logger: slog.New(slog.DiscardHandler)})
	dbtest.Must(t, err)
	defer log.Close()
	at := func(txid walstream.TXID) time.Time { return time.Unix(1e9+int64(txid), 0) }
	h := walstream.Header{Database: "app", Kind: walstream.KindBase, Time: at(5), PageSize: 512, PageCount: 1,
		Post: walstream.Position{Epoch: 1, TXID: 5, Checksum: walstream.ChecksumFlag}}
	dbtest.Must(t, log.Base(&h))
	for h.Post.TXID < 7 {
		h.Kind, h.Pre = walstream.KindPages, h.Post
		h.Post.TXID++
		h.Time = at(h.Post.TXID)
		dbtest.Must(t, log.Append(&walstream.Txn{Header: h, Pages: walstream.NoPages}, nil))
	}
	for _, tt := range []struct {
		end, time walstream.TXID
		behind    bool
	}{{7, 9, false}, {6, 6, false}, {6, 7, true}, {5, 9, true}, {3, 3, true}} {
		if why := archiveBehind(log, "app", tt.end, at(tt.time)); (why != "") != tt.behind {
			t.Errorf("%+v: %q", tt, why)
		}
	}
}
