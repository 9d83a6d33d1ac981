package member

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

func TestArchiveReportsShareOneNotification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var changed notify.Notifier
		m := NewMachine(&changed, slog.New(slog.DiscardHandler))
		apply := func(c state.Command) {
			entry, err := c.Encode()
			if err = errors.Join(err, m.Apply(1, entry).(Result).Err); err != nil {
				t.Fatal(err)
			}
		}
		apply(state.Command{AddDatabase: &state.AddDatabase{Name: "app"}})
		for range 2 {
			next, began := changed.Next(), time.Now()
			for range 3 {
				apply(state.Command{Archive: &state.Archive{Database: "app", Progress: []byte("{}")}})
			}
			if <-next; time.Since(began) != reportDelay {
				t.Errorf("notified after %v of virtual time", time.Since(began))
			}
		}
	})
}
