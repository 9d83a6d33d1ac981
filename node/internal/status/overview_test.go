package status

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/api"
)

func TestLags(t *testing.T) {
	var l lagHistory
	for i := range 2 * maxLagSamples {
		l.add(float64(i))
	}
	if all := l.all(); len(all) != maxLagSamples || all[0] != maxLagSamples || all[maxLagSamples-1] != 2*maxLagSamples-1 {
		t.Errorf("%d values, from %v to %v", len(all), all[0], all[len(all)-1])
	}
	now := time.Now()
	of := func(state api.State, lag time.Duration) *database.Database {
		d := &database.Database{Database: &dbfile.Database{Progress: dbfile.NewProgress()}}
		d.Progress.SetState(state, nil)
		d.Progress.Current = now.Add(-lag)
		return d
	}
	never := &database.Database{Database: &dbfile.Database{Progress: dbfile.NewProgress()}}
	for _, tt := range []struct {
		databases []*database.Database
		want      float64
	}{
		{nil, -1},
		{[]*database.Database{of(api.StatePrimary, time.Second), never}, -1},
		{[]*database.Database{of(api.StateStreaming, 3*time.Millisecond), of(api.StateCatchingUp, 70*time.Millisecond), of(api.StateRefused, time.Hour)}, 70},
	} {
		if got := worstLag(tt.databases, now); got != tt.want {
			t.Errorf("%d databases: %v, want %v", len(tt.databases), got, tt.want)
		}
	}
}
