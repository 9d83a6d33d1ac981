package certs

import (
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestEachFinishedRotationReplacesTheKeysOnce(t *testing.T) {
	begin := state.Command{BeginRotation: &state.BeginRotation{From: firstToken, To: "second", Sealed: []byte("token")}}
	cancel := state.Command{CancelRotation: &state.CancelRotation{To: "second"}}
	rotation := []state.Command{begin}
	for _, phase := range []state.RotationPhase{state.RotationAccept, state.RotationUse, state.RotationRetire} {
		rotation = append(rotation, state.Command{ConfirmRotation: &state.ConfirmRotation{To: "second", Phase: phase, Node: "n1", Archive: true}})
	}
	for name, c := range map[string]struct {
		beforeUpgrade, commands []state.Command
		want                    int
	}{
		"an upgrade":                  {},
		"an upgrade after a rotation": {beforeUpgrade: rotation},
		"an upgrade in a rotation":    {beforeUpgrade: rotation[:2], commands: rotation[2:], want: 1},
		"an unfinished rotation":      {commands: rotation[:3]},
		"canceled twice":              {commands: []state.Command{begin, cancel, begin, cancel}},
		"a rotation":                  {commands: rotation, want: 1},
		"a repeated command":          {commands: append(rotation[:4:4], rotation...), want: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := record("a", "a")
			h.TokenID = "" // as an older binary stores it
			cluster := &localCluster{state: &state.State{Nodes: map[string]state.Node{"n1": {ID: "n1"}}, HTTPS: h}}
			for _, command := range c.beforeUpgrade {
				testenv.Must(t, cluster.Propose(t.Context(), command))
			}
			accounts := map[string]bool{h.Account.Thumbprint: true}
			startPrimary := func() {
				h, _ = cluster.site(t.TempDir(), Flags{}, true).updateKeys(t.Context())
				accounts[h.Account.Thumbprint] = true
			}
			startPrimary()
			for _, command := range c.commands {
				testenv.Must(t, cluster.Propose(t.Context(), command))
				startPrimary()
			}
			startPrimary()
			h = cluster.State().HTTPS
			orders := len(situation{record: h, now: issued}.nextOrder().names)
			if len(accounts)-1 != c.want || len(h.Account.Retired) != c.want || orders != c.want || serving(h, "a", issued) < 0 {
				t.Errorf("%s: %d new accounts and %d orders, want %d, with the record %+v", name, len(accounts)-1, orders, c.want, h)
			}
		})
	}
}

// The authority has never heard of a copy's account, and the copy must not contact it.
func TestRotationRetiresNoUnusedAccount(t *testing.T) {
	if h := record("a", "a", recovered, rotated); len(h.Account.Retired) > 0 {
		t.Errorf("the account is %+v", h.Account)
	}
}
