package replication

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/health"
)

func TestCheckPeers(t *testing.T) {
	older := Introduction{Address: "old:7400", Cluster: "c", Began: 1}
	newer := Introduction{Address: "new:7400", Cluster: "c", Began: state.Beyond(5, "n") + 1, Members: []string{"new:7400"}}
	informed := func(m Introduction) Introduction {
		m.Replaced = &health.Replacement{Archive: "s3://b/p", Peers: []string{"owner:7400"}}
		return m
	}
	for name, c := range map[string]struct {
		members     []Introduction
		peer, peers string // the peer that the error names, and the --peers that it advises
	}{
		"no response":                 {},
		"one cluster":                 {members: []Introduction{older, older}},
		"older version":               {members: []Introduction{{Address: "a:7400"}, newer}},
		"another cluster":             {members: []Introduction{older, {Cluster: "d", Began: newer.Began}}},
		"replaced":                    {[]Introduction{informed(older)}, "old:7400", "owner:7400"},
		"replaced, and older version": {[]Introduction{{Address: "a:7400", Replaced: new(health.Replacement)}}, "a:7400", "NEWER-HOST"},
		"unaware beside the newer":    {[]Introduction{newer, older}, "old:7400", "new:7400"},
		"archive taken back":          {[]Introduction{older, newer, informed(newer)}, "new:7400", "owner:7400"},
	} {
		err := CheckPeers(c.members)
		if (err != nil) != (c.peer != "") {
			t.Errorf("%s: CheckPeers() = %v", name, err)
		}
		for _, want := range []string{"peer " + c.peer, "--peers " + c.peers, "Take an archive back"} {
			if err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %q lacks %q", name, err, want)
			}
		}
	}
}
