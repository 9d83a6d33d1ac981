package quorum

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestNoNodeHoldsCommitsThatWereConfirmedWithoutTheLog(t *testing.T) {
	b := NewBarrier(7, "n1", func() ([]string, bool) { return []string{"n1"}, true }, nil)
	note := func() bool {
		first, err := b.NoteUnlogged(t.Context(), "app")
		testenv.Must(t, err)
		return first
	}
	first, ticket := note(), b.UnloggedTicket("app")
	if !first || note() {
		t.Error("only the first call must report a new record")
	}
	if b.ClearUnlogged("app", ticket) || b.Holds(t.Context(), "n2") {
		t.Error("a sync has covered a later confirmation")
	}
	if !b.ClearUnlogged("app", b.UnloggedTicket("app")) || !b.Holds(t.Context(), "n2") {
		t.Error("the record outlasts the sync")
	}
}

func TestNoCommitIsConfirmedWithoutTheLogWhileAVoterIsAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := []string{"n1"}
		b := NewBarrier(7, "n1", func() ([]string, bool) { return voters, true }, nil)
		release := b.Expect(t.Context(), []string{"n2"})
		time.AfterFunc(time.Second, func() { voters = []string{"n1", "n2"}; release() })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := b.NoteUnlogged(ctx, "app"); err != errSeveralVoters {
			t.Errorf("got %v, want %v", err, errSeveralVoters)
		}
	})
}
