package bootstrapvote

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/cluster/member"
)

// begin returns node "b" after a start that expects three nodes.
func begin(t *testing.T, dir string) *Vote {
	t.Helper()
	g := New(member.New(member.Config{}, "b", ""), Config{DataDir: dir})
	if err := g.Begin(3); err != nil {
		t.Fatal(err)
	}
	return g
}

// Two founders with a quorum each would create two clusters.
func TestNodeVotesForOneFounder(t *testing.T) {
	dir := t.TempDir()
	g := begin(t, dir)
	if err := g.handleVote(voteRequest{Founder: "c", Expect: 2}); err == nil {
		t.Error("the node voted for a founder that needs a smaller quorum")
	}
	if err := g.handleVote(voteRequest{Founder: "a", Expect: 3}); err != nil {
		t.Fatal(err)
	}
	for _, g := range []*Vote{g, begin(t, dir)} {
		for founder, granted := range map[string]bool{"a": true, "c": false} {
			if err := g.handleVote(voteRequest{Founder: founder, Expect: 3}); (err == nil) != granted {
				t.Errorf("vote for %s: %v", founder, err)
			}
		}
		if wins, _, _ := g.founder.Load().elect(t.Context(), nil); wins {
			t.Error("the node has elected itself too")
		}
	}
}

func TestVoteThatCannotBeStoredIsNotGranted(t *testing.T) {
	dir := t.TempDir()
	g := begin(t, dir)
	if err := os.MkdirAll(filepath.Join(dir, voteFile, "obstacle"), 0o700); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := g.handleVote(voteRequest{Founder: "a", Expect: 3}); err == nil {
			t.Error("the vote was granted")
		}
	}
	if err := g.Begin(3); err == nil {
		t.Error("a restart has ignored the unreadable vote")
	}
}

func TestNodeThatIsNotBootstrappingDoesNotVote(t *testing.T) {
	g := New(member.New(member.Config{}, "b", ""), Config{DataDir: t.TempDir()})
	if err := g.handleVote(voteRequest{Founder: "a", Expect: 3}); err == nil {
		t.Error("the vote was granted")
	}
}

func TestFounderNeedsAQuorum(t *testing.T) {
	if wins, _, err := begin(t, t.TempDir()).founder.Load().elect(t.Context(), nil); wins || err == nil {
		t.Errorf("with one of three votes, the node bootstraps: %t, %v", wins, err)
	}
}
