package archiving

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

func TestCheckQuietFailsOnlyWhileUploadsArrive(t *testing.T) {
	a := &Archives{Node: Node{Logger: slog.New(slog.DiscardHandler)}}
	for _, every := range []time.Duration{time.Second, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			st, done := store.NewMemory(nil), make(chan struct{})
			go func() {
				defer close(done)
				for txid := walstream.TXID(2); txid < 30; txid++ {
					time.Sleep(every)
					key := layout.EpochFolder("app", 3, false).Key(layout.Segment{Min: txid, Max: txid})
					if err := st.Put(t.Context(), key, store.Bytes(nil), nil); err != nil {
						t.Error(err)
					}
				}
			}()
			check := func(when string, want error, most time.Duration) {
				began := time.Now()
				if err := checkQuiet(t.Context(), st, owner.Owner{Epoch: 3}, longWatch, a.Logger); !errors.Is(err, want) || time.Since(began) > most {
					t.Errorf("%s uploads every %s: %v after %s", when, every, err, time.Since(began))
				}
			}
			time.Sleep(10 * every)
			check("during", errUploading, longWatch)
			<-done
			check("just after", nil, min(longWatch, 2*every+quietSlack))
			check("long after", nil, 0)
		})
	}
}
