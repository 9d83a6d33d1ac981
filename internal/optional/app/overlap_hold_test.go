package app

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/config"
)

func TestReleaseThatIsAboutToStopStartsNoMigration(t *testing.T) {
	for name, c := range map[string]struct {
		restart string
		began   uint64
		stage   overlapStage
		want    bool
	}{
		"on trial":                  {config.RestartNever, 5, onTrial, true},
		"promoted during the trial": {config.RestartNever, 0, onTrial, false},
		"promoted after the switch": {config.RestartNever, 0, switched, true},
		"yet to restart as primary": {config.RestartPromote, 0, switched, false},
		"after a failed trial":      {config.RestartNever, 5, abandoned, false},
	} {
		cfg := &config.Config{Exec: "true", ExecOn: config.ExecAlways, ExecRestart: c.restart}
		a, o := newLoneSupervisor(&role.Roles{Config: cfg, Shared: &dbfile.Shared{}}), &overlap{epoch: c.began}
		o.stage.Store(int32(c.stage))
		a.overlap.Store(o)
		if a.MayMigrate(5) != c.want {
			t.Errorf("%s: MayMigrate = %t", name, !c.want)
		}
	}
}
