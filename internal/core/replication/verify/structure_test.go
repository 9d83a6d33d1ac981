package verify

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/api"
)

// A structure check that outlasts the verification's time limit must not hide that the checksums have passed.
func TestUnfinishedStructureCheckIsNotChecked(t *testing.T) {
	d := &database.Database{Database: dbfile.New(&dbfile.Shared{}, "app", "app.db", t.TempDir(), nil, nil)}
	synctest.Test(t, func(t *testing.T) {
		check := &deepCheck{done: make(chan struct{}), structureDone: make(chan struct{}),
			response: verifyResponse{Done: true, Pages: 7}, structure: &api.Structure{State: api.StructureOK}}
		close(check.done)
		time.AfterFunc(time.Minute, func() { close(check.structureDone) })
		for _, want := range []api.StructureState{api.StructureNotChecked, api.StructureOK} {
			resp, err := check.await(t.Context(), d, 40*time.Second)
			if err != nil || !resp.Done || resp.Pages != 7 || resp.Structure.State != want {
				t.Errorf("await() = %+v with the structure %+v, %v; want %s", resp, resp.Structure, err, want)
			}
		}
	})
}
