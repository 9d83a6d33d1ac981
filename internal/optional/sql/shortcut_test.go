package sql

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/walstream"
)

// deposedHost can confirm nothing.
type deposedHost struct{ Host }

func (deposedHost) Confirm(context.Context, string, int64) (string, error) {
	return "", dbfile.ErrDeposed
}

func TestEarlierSyncConfirmsOnlyCommitsThatItCovers(t *testing.T) {
	const begun = 10
	synced := walstream.Position{Epoch: 2, TXID: 5}
	for name, c := range map[string]struct {
		at       walstream.Position
		closedAt int64
		want     error
	}{
		"covered":                       {at: synced},
		"the term ended before capture": {want: dbfile.ErrDeposed},
		"an earlier epoch":              {at: walstream.Position{Epoch: 1, TXID: 5}, want: dbfile.ErrDeposed},
		"fenced after the commit":       {at: synced, closedAt: begun + 1, want: dbfile.ErrDeposed},
	} {
		t.Run(name, func(t *testing.T) {
			d := &database.Database{Database: new(dbfile.Database)}
			d.LastSync.Store(&synced)
			d.Handover.ClosedAt.Store(c.closedAt)
			s := &Service{host: deposedHost{}}
			if err := s.confirm(t.Context(), httpapi.SQLRequest{}, d, begun, c.at); !errors.Is(err, c.want) {
				t.Errorf("confirm() = %v, want %v", err, c.want)
			}
		})
	}
}
