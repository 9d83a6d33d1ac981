package promote

import (
	"errors"
	"reflect"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

func pos(epoch, txid uint64) state.Position {
	return state.Position{Epoch: walstream.Epoch(epoch), TXID: walstream.TXID(txid), Checksum: walstream.Checksum(1<<63 | txid)}
}

var none = state.Position{}

// answer builds a node's answer with positions for "app" and, optionally, "log".
func answer(node string, positions ...state.Position) Answer {
	a := Answer{Node: node, Positions: map[string]state.Position{}}
	for i, p := range positions {
		if p != none {
			a.Positions[[]string{"app", "log"}[i]] = p
		}
	}
	return a
}

func (a Answer) noPromote() Answer                   { a.NoPromote = true; return a }
func (a Answer) priority(n int) Answer               { a.Priority = n; return a }
func target(p state.Position, from ...string) Target { return Target{Position: p, From: from} }

// The line variable is the timeline (sequence of epochs) that the tests use. For the database "app", failovers
// discarded all commits of epoch 2, and those of epoch 1 after TXID 10. The current epoch, 3, starts at that
// TXID.
var line = state.Timeline{Terms: []state.Term{
	{Epoch: 1, Start: map[string]state.Position{"app": {}, "log": {}}},
	{Epoch: 2, Start: map[string]state.Position{"app": pos(1, 10), "log": {}}},
	{Epoch: 3, Start: map[string]state.Position{"app": pos(1, 10), "log": pos(2, 7)}},
}}

// TestChosenStays checks that the target of a switchover remains the candidate, even if another node has a
// higher priority. The target gives way if it has no data or declines promotion.
func TestChosenStays(t *testing.T) {
	for name, tt := range map[string]struct {
		self Answer
		want string
	}{
		"has everything": {answer("a", pos(3, 20)), ""},
		"is empty":       {answer("a"), "b"},
		"abstains":       {answer("a", pos(3, 20)).noPromote(), "b"},
	} {
		got, err := Choose(Input{
			Self: "a", Voters: []string{"a", "b"}, Databases: []string{"app"}, Timeline: line, Chosen: true,
			Answers: []Answer{tt.self, answer("b", pos(3, 20)).priority(9)},
		})
		if err != nil || got.HandOver != tt.want {
			t.Errorf("%s: hands over to %q, want %q, %v", name, got.HandOver, tt.want, err)
		}
	}
}

func TestChoose(t *testing.T) {
	for name, c := range map[string]struct {
		answers []Answer
		want    Plan // Reason is not compared
	}{
		"all the same": {
			[]Answer{answer("a", pos(3, 20)), answer("b", pos(3, 20)), answer("c", pos(3, 20))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 20), "a", "b", "c"), "log": target(none, "a", "b", "c")}},
		},
		"another one is ahead": {
			[]Answer{answer("a", pos(3, 20)), answer("b", pos(3, 25))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 25), "b"), "log": target(none, "a", "b")}},
		},
		"a higher epoch with a lower TXID is ahead": {
			[]Answer{answer("a", pos(1, 10)), answer("b", pos(3, 10))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 10), "b"), "log": target(none, "a", "b")}},
		},
		"each database for itself": {
			[]Answer{answer("a", pos(3, 20), pos(3, 8)), answer("b", pos(3, 25), pos(2, 7))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 25), "b"), "log": target(pos(3, 8), "a")}},
		},
		"tails off the line don't compete": {
			[]Answer{answer("a", pos(1, 10)), answer("b", pos(1, 99)), answer("c", pos(2, 50))},
			Plan{Targets: map[string]Target{"app": target(pos(1, 10), "a"), "log": target(none, "a", "b", "c")}},
		},
		"empty does not win": {
			[]Answer{answer("a"), answer("b"), answer("c", pos(1, 1))},
			Plan{HandOver: "c", Targets: map[string]Target{"app": target(pos(1, 1), "c"), "log": target(none, "a", "b", "c")}},
		},
		"an empty node fetches if no other one has everything": {
			[]Answer{answer("a"), answer("b", pos(3, 20), pos(2, 7)), answer("c", pos(3, 19), pos(3, 9))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 20), "b"), "log": target(pos(3, 9), "c")}},
		},
		"priority breaks a tie": {
			[]Answer{answer("a", pos(3, 20)), answer("b", pos(3, 20)).priority(1), answer("c", pos(3, 20)).priority(2)},
			Plan{HandOver: "c", Targets: map[string]Target{"app": target(pos(3, 20), "a", "b", "c"), "log": target(none, "a", "b", "c")}},
		},
		"priority chooses no position": {
			[]Answer{answer("a", pos(3, 20)), answer("b", pos(3, 19)).priority(9)},
			Plan{Targets: map[string]Target{"app": target(pos(3, 20), "a"), "log": target(none, "a", "b")}},
		},
		"nor wins over who has to fetch only a tail": {
			[]Answer{answer("a", pos(3, 19)), answer("b", pos(3, 20)).priority(9)},
			Plan{Targets: map[string]Target{"app": target(pos(3, 20), "b"), "log": target(none, "a", "b")}},
		},
		"who abstains hands over, even to one that lacks something": {
			[]Answer{answer("a", pos(3, 20)).noPromote(), answer("b", pos(3, 18)), answer("c", pos(3, 20)).noPromote()},
			Plan{HandOver: "b", Targets: map[string]Target{"app": target(pos(3, 20), "a", "c"), "log": target(none, "a", "b", "c")}},
		},
		"who abstains is not handed over to": {
			[]Answer{answer("a"), answer("b", pos(3, 18)).noPromote()},
			Plan{Targets: map[string]Target{"app": target(pos(3, 18), "b"), "log": target(none, "a", "b")}},
		},
		"two contents: what more nodes have": {
			[]Answer{answer("a", state.Position{Epoch: 3, TXID: 20, Checksum: 1}), answer("b", pos(3, 20)), answer("c", pos(3, 20))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 20), "b", "c"), "log": target(none, "a", "b", "c")}},
		},
		"a replica's and a second answer don't count": {
			[]Answer{answer("a", pos(3, 20)), answer("x", pos(3, 99)), answer("b", pos(3, 19)), answer("b", pos(3, 50))},
			Plan{Targets: map[string]Target{"app": target(pos(3, 20), "a"), "log": target(none, "a", "b")}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Choose(Input{Self: "a", Voters: []string{"a", "b", "c"}, Databases: []string{"app", "log"}, Timeline: line, Answers: c.answers})
			if err != nil {
				t.Fatal(err)
			}
			if (got.HandOver != "") != (got.Reason != "") {
				t.Errorf("reason is %q", got.Reason)
			}
			got.Reason = ""
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("\ngot  %+v\nwant %+v", got, c.want)
			}
		})
	}
}

func TestChooseNeedsMajorityAndSelf(t *testing.T) {
	for name, c := range map[string]struct {
		answers []Answer
		want    error
	}{
		"nobody":                       {nil, ErrNoMajority},
		"one of three":                 {[]Answer{answer("a")}, ErrNoMajority},
		"one of three, twice":          {[]Answer{answer("a"), answer("a")}, ErrNoMajority},
		"one and a replica":            {[]Answer{answer("a"), answer("x")}, ErrNoMajority},
		"a majority without itself":    {[]Answer{answer("b"), answer("c")}, ErrNoMajority},
		"all abstain":                  {[]Answer{answer("a").noPromote(), answer("b").noPromote()}, ErrAbstain},
		"abstains, handed over before": {[]Answer{answer("a").noPromote(), answer("excluded")}, ErrAbstain},
	} {
		t.Run(name, func(t *testing.T) {
			in := Input{Self: "a", Voters: []string{"a", "b", "c"}, Timeline: line, Answers: c.answers}
			if name == "abstains, handed over before" {
				in.Voters, in.Excluded = []string{"a", "excluded", "c"}, []string{"excluded"}
			}
			if _, err := Choose(in); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestCandidateThatLacksConfirmedWritesHandsOverInsteadOfFetching(t *testing.T) {
	for name, tt := range map[string]struct {
		self, holder Answer
		want         string
	}{
		"is behind":           {answer("a", pos(3, 19)), answer("b", pos(3, 20)), "b"},
		"has caught up":       {answer("a", pos(3, 20)), answer("b", pos(3, 20)), ""},
		"the holder declines": {answer("a", pos(3, 19)), answer("b", pos(3, 20)).noPromote(), ""},
	} {
		got, err := Choose(Input{Self: "a", Voters: []string{"a", "b"}, Databases: []string{"app"}, Timeline: line,
			Answers: []Answer{tt.self, tt.holder}, LacksConfirmed: true})
		if err != nil || got.HandOver != tt.want {
			t.Errorf("%s: hands over to %q, want %q, %v", name, got.HandOver, tt.want, err)
		}
	}
}
