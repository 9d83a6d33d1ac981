package database

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// Once the log has a commit, other nodes have nothing to add. That must not hide that the replica lacks it.
func TestPullFailsIfALoggedCommitCannotBeApplied(t *testing.T) {
	for name, c := range map[string]struct {
		bytes       string
		failedDials int
	}{
		"from the primary":  {bytes: "100000"},
		"from another node": {bytes: "100000", failedDials: 1},
		"large commit":      {bytes: "3000000"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newNodeIn(t, testenv.Tmpfs(t, t.TempDir(), 16<<20))
			s.spoil(`rm $1*`)
			primary := newTestNode(t)
			dbtest.CreateTable(t, primary.path)
			defer primary.lead(1)()
			primary.reach(1)
			s.following(primary, 1, timelineOf(), func(*Follower) {
				s.until("the follower streams", func() bool { return s.status().State == api.StateStreaming })
			})
			s.spoil(`cat /dev/zero >$1.filler || true`)
			dbtest.SQLite(t, primary.path, "CREATE TABLE blobs AS SELECT randomblob("+c.bytes+")")
			primary.reach(2)
			dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(1)")
			last := primary.reach(3)

			dials := 0
			dial := func(ctx context.Context) (net.Conn, error) {
				if dials++; dials <= c.failedDials {
					return nil, errors.New("unreachable")
				}
				return primary.dial()(ctx)
			}
			f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Primary: "n2",
				Dial: func(string) pull.Dialer { return dial }, Sources: func() []string { return []string{"n2", "n3"} }})
			if err := f.pull(t.Context(), walstream.Position{}); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("pull = %v, want a full disk", err)
			}

			s.spoil(`rm $1.filler`)
			s.follow(primary, 1, timelineOf(), last)
			dbtest.WantRows(t, s.path, "1")
		})
	}
}
