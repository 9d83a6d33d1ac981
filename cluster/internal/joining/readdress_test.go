package joining

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startVoters starts members with the given IDs at 127.1.0.1 and up, and returns the first, which leads them.
func startVoters(t *testing.T, ids ...string) (leader *member.Member) {
	token, ready := secure.NewToken(), make(chan struct{})
	close(ready)
	for i, id := range ids {
		ip := fmt.Sprint("127.1.0.", i+1)
		m := member.New(member.Config{DataDir: virtualtest.TempDir(t), Name: id, Listen: ip + ":7400",
			Timing: member.TimingLAN(), Logger: slog.New(slog.DiscardHandler)}, id, "cluster")
		keys, err := secure.NewKeyring(id, token)
		testenv.Must(t, err)
		testenv.Must(t, m.Start(network.With(context.Background(), virtualtest.NetworkOf(t).Start(ip)), keys, ready))
		t.Cleanup(func() { testenv.Must(t, m.Close()) })
		m.Serve()
		if leader == nil {
			leader = m
			testenv.Must(t, errors.Join(m.Raft.Bootstrap(t.Context()), m.Raft.StandAlone()))
			_, err := m.Raft.Lead(t.Context())
			testenv.Must(t, err)
		}
		testenv.Must(t, leader.Raft.AddVoter(t.Context(), id, m.Address(), 0))
	}
	return leader
}

// The demotion enters the log while the address change waits for the earlier entries to be applied.
func TestAddressChangeKeepsAConcurrentDemotion(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		leader, net := startVoters(t, "a", "b", "c"), virtualtest.NetworkOf(t)
		j := &Joining{member: leader, config: Config{Logger: slog.New(slog.DiscardHandler)}}
		moved := state.Node{ID: "c", Address: "127.1.0.9:7400"}
		net.Cut("127.1.0.1", "127.1.0.2")
		net.Cut("127.1.0.1", "127.1.0.3")
		results := make(chan error, 2)
		go func() { results <- j.updateRaftAddress(t.Context(), moved) }()
		synctest.Wait()
		go func() { results <- leader.Raft.Demote(t.Context(), "c", 0) }()
		synctest.Wait()
		net.Heal()
		if err := errors.Join(<-results, <-results); err != nil {
			t.Fatal(err)
		}
		if got := leader.Raft.Configuration(); !slices.Contains(got, consensus.Member{ID: "c", Address: moved.Address}) {
			t.Errorf("c is not a non-voter at its new address: %+v", got)
		}
	})
}
