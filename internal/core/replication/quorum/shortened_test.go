package quorum

import (
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// One database's log goes back within its epoch, while the request waits for another database.
func TestCommitDiscardedDuringTheWaitIsNotAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := unsyncedResponder(t)
		result := make(chan error)
		go func() {
			_, err := a.firstResponse(t.Context(), "primary", Request{Epoch: 3, Await: positionMap{"app": end, "queue": end}})
			result <- err
		}()
		synctest.Wait()
		moveLog(t, a, dbtest.At(3, 6))
		testenv.Must(t, a.Shared.TXLog.Base(&walstream.Header{Database: "queue", Kind: walstream.KindBase, Post: end}))
		if <-result == nil {
			t.Error("the request succeeded, want an error because the log ends before its commit")
		}
	})
}
