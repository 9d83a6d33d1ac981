//go:build linux && cgo

package setup

import (
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
)

func TestJoinByAMember(t *testing.T) {
	type hosts = []replication.Introduction
	older := replication.Introduction{Address: "old:7400", Cluster: "c", Began: 1}
	newer := replication.Introduction{Address: "new:7400", Cluster: "c", Began: state.Beyond(5, "n") + 1, Members: []string{"new:7400"}}
	informed, loser := older, newer
	informed.Replaced = &health.Replacement{Archive: "s3://b/p", Peers: []string{"new:7400"}}
	loser.Replaced = &health.Replacement{Archive: "s3://b/p", Peers: []string{"old:7400"}}
	const ownHost, peer, accepted = "this host belongs to a cluster that a recovery has replaced", "peer old:7400 belongs", "<nil>"
	for name, c := range map[string]struct {
		self           replication.Introduction
		members, peers hosts
		want           string
	}{
		"repeated join":                    {older, hosts{older}, hosts{older}, accepted},
		"no peer responds":                 {older, nil, nil, accepted},
		"old host knows":                   {informed, nil, nil, ownHost},
		"only another old host knows":      {older, hosts{informed}, hosts{older}, ownHost},
		"no old host can read the archive": {older, hosts{older}, hosts{newer}, ownHost},
		"recovered host names an old one":  {newer, hosts{newer}, hosts{older}, peer},
		"recovered host names all hosts":   {newer, hosts{newer}, hosts{informed, newer}, accepted},
		"archive was taken back":           {older, hosts{older}, hosts{older, loser}, accepted},
	} {
		t.Run(name, func(t *testing.T) {
			err := judgeMemberJoin(c.self, c.members, c.peers)
			if expectText(t, err, c.want); err != nil {
				expectText(t, err, "--peers new:7400", "Take an archive back")
			}
		})
	}
}
