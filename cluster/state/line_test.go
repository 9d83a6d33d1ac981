package state

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func pos(epoch, txid uint64) Position {
	return Position{Epoch: walstream.Epoch(epoch), TXID: walstream.TXID(txid), Checksum: walstream.Checksum(1<<63 | txid*1000)}
}

// divergedPos is like pos, but with a different checksum.
func divergedPos(epoch, txid uint64) Position {
	p := pos(epoch, txid)
	p.Checksum++
	return p
}

func term(epoch uint64, start Position) Term {
	return Term{Epoch: epoch, Node: "n1", Start: map[string]Position{"app": start}}
}

// history returns the timeline of the database "app" for these tests:
//   - Epoch 1 creates the database, and its commits survive up to TXID 10.
//   - Epoch 2 continues from TXID 10 of epoch 1, but all its commits are later discarded.
//   - Epoch 4 also continues from TXID 10 of epoch 1, and its commits survive up to TXID 25.
//   - Epoch 5 records no start position for the database.
//   - Epoch 7, the current one, continues from TXID 25 of epoch 4.
func history() Timeline {
	return Timeline{Terms: []Term{
		term(1, Position{}), term(2, pos(1, 10)), term(4, pos(1, 10)),
		{Epoch: 5, Node: "n2"}, term(7, pos(4, 25)),
	}}
}

func TestSegments(t *testing.T) {
	want := []Segment{
		{Epoch: 7, From: pos(4, 25), To: math.MaxUint64},
		{Epoch: 4, From: pos(1, 10), To: 25, End: pos(4, 25)},
		{Epoch: 1, To: 10, End: pos(1, 10)},
	}
	if got := history().Segments("app"); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
	if got := history().Segments("unknown"); got != nil {
		t.Errorf("of an unknown database: %v", got)
	}
	// The test history has one entry per primary. Segments must return the same result without the two oldest
	// entries, because the third entry also records which commits of epoch 1 survived.
	trimmed := Timeline{Terms: history().Terms[2:]}
	want = append(want[:2:2], Segment{Epoch: 1, To: 10, End: pos(1, 10)})
	if got := trimmed.Segments("app"); !reflect.DeepEqual(got, want) {
		t.Errorf("trimmed: got  %v\nwant %v", got, want)
	}
	// Extend the history with an epoch in which the database starts out empty. All commits of earlier epochs
	// must then count as discarded.
	again := Timeline{Terms: append(history().Terms, term(8, Position{}))}
	want = []Segment{{Epoch: 8, To: math.MaxUint64}}
	if got := again.Segments("app"); !reflect.DeepEqual(got, want) {
		t.Errorf("begun again: got  %v\nwant %v", got, want)
	}
}

func TestOnLine(t *testing.T) {
	for _, c := range []struct {
		p    Position
		want bool
	}{
		{Position{}, true},
		{pos(1, 1), true}, {pos(1, 10), true}, {pos(1, 11), false}, {divergedPos(1, 10), false},
		{pos(2, 10), false}, {pos(2, 12), false}, {pos(3, 10), false},
		{pos(4, 9), false}, {pos(4, 10), true}, {divergedPos(4, 10), false}, {pos(4, 25), true}, {divergedPos(4, 25), false}, {pos(4, 26), false},
		{pos(5, 25), false}, {pos(7, 25), true}, {pos(7, 1000), true}, {pos(8, 1000), false},
	} {
		if got := history().Contains("app", c.p); got != c.want {
			t.Errorf("%v: %v", c.p, got)
		}
	}
	if !history().Contains("unknown", pos(9, 9)) || !(Timeline{}).Contains("app", pos(9, 9)) {
		t.Error("something is known against a database that no term has begun")
	}
}

// logOf returns a Lookup for a log with the given positions.
func logOf(log ...Position) Lookup {
	return func(epoch walstream.Epoch, txid walstream.TXID) (Position, bool) {
		for _, p := range slices.Backward(log) {
			if p.Compare(Position{Epoch: epoch, TXID: txid}) <= 0 {
				return p, true
			}
		}
		return Position{}, false
	}
}

func TestCut(t *testing.T) {
	for name, c := range map[string]struct {
		log  []Position
		want Position
	}{
		"empty":                          {nil, Position{}},
		"behind":                         {[]Position{pos(1, 1), pos(1, 2)}, pos(1, 2)},
		"at a branch":                    {[]Position{pos(1, 9), pos(1, 10)}, pos(1, 10)},
		"beyond a branch":                {[]Position{pos(1, 9), pos(1, 10), pos(1, 11), pos(1, 12)}, pos(1, 10)},
		"coalesced over a branch":        {[]Position{pos(1, 9), pos(1, 12)}, pos(1, 9)},
		"nothing but a tail":             {[]Position{pos(1, 11)}, Position{}},
		"on a branch that died":          {[]Position{pos(1, 9), pos(1, 10), pos(2, 10), pos(2, 11)}, pos(1, 10)},
		"a tail, then a dead branch":     {[]Position{pos(1, 9), pos(1, 10), pos(2, 10), pos(2, 30)}, pos(1, 10)},
		"in the middle of an epoch":      {[]Position{pos(1, 10), pos(4, 10), pos(4, 20)}, pos(4, 20)},
		"beyond the end of an epoch":     {[]Position{pos(1, 10), pos(4, 10), pos(4, 20), pos(4, 30)}, pos(4, 20)},
		"other content at a branch":      {[]Position{pos(1, 8), pos(1, 9), divergedPos(1, 10)}, pos(1, 9)},
		"other content at a beginning":   {[]Position{pos(1, 9), pos(1, 10), divergedPos(4, 10), divergedPos(4, 11)}, divergedPos(4, 11)},
		"other content at the beginning": {[]Position{pos(1, 9), pos(1, 10), divergedPos(4, 10)}, pos(1, 10)},
		"up to date":                     {[]Position{pos(1, 10), pos(4, 25), pos(7, 25), pos(7, 26)}, pos(7, 26)},
		"newer than the history":         {[]Position{pos(4, 25), pos(7, 25), pos(7, 26), pos(8, 26)}, pos(7, 26)},
		"from before a gap in the log":   {[]Position{pos(7, 40)}, pos(7, 40)},
	} {
		t.Run(name, func(t *testing.T) {
			var last Position
			if len(c.log) > 0 {
				last = c.log[len(c.log)-1]
			}
			if got := history().Cut("app", last, logOf(c.log...)); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
			if got := history().Cut("unknown", last, logOf(c.log...)); got != last {
				t.Errorf("of a database that no term has begun: %v", got)
			}
		})
	}
}

// Each primary records its starting position in Raft before it writes. The newest primary's commits can reach a
// node ahead of that record, so the node must keep them anyway. A record from an older primary cannot still be
// on its way. If it is missing, that primary's commits count as discarded.
func TestNotBegunYet(t *testing.T) {
	line := Timeline{Terms: append(history().Terms, Term{Epoch: 8, Node: "n3"})}
	for _, log := range [][]Position{
		{pos(8, 1), pos(8, 2)},    // a log whose first commit is from epoch 8
		{pos(4, 25), pos(7, 200)}, // a log that ends before the newest epoch
	} {
		last := log[len(log)-1]
		if got := line.Cut("app", last, logOf(log...)); got != last || !line.Contains("app", last) {
			t.Errorf("%v: cut to %v, on line %v", log, got, line.Contains("app", last))
		}
	}
	if line.Contains("app", pos(5, 25)) {
		t.Error("an older term has shipped what it never began")
	}
	if got := line.Cut("app", pos(9, 3), logOf(pos(7, 25), pos(8, 2), pos(9, 3))); got != pos(8, 2) {
		t.Errorf("newer than the history: cut to %v", got)
	}
}

// Cut truncates a log after a failover. The truncated log must be empty or end with a commit that survived the
// failover, and no surviving commit may be cut off. The test tries many logs of three commits each.
func TestCutIsOnLine(t *testing.T) {
	testenv.Extended(t, "is slow")
	var all []Position
	for epoch := uint64(1); epoch <= 8; epoch++ {
		for _, txid := range []uint64{0, 9, 10, 11, 24, 25, 26} {
			all = append(all, pos(epoch, txid), divergedPos(epoch, txid))
		}
	}
	for _, line := range []Timeline{history(), {Terms: append(history().Terms, Term{Epoch: 8})}} {
		cutIsOnLine(t, line, all)
	}
}

func cutIsOnLine(t *testing.T, line Timeline, all []Position) {
	t.Helper()
	onLine := map[Position]bool{}
	for _, p := range all {
		onLine[p] = line.Contains("app", p)
	}
	for i, a := range all {
		for j, b := range all[i:] {
			for _, c := range all[i+j:] {
				if a.Compare(b) >= 0 || b.Compare(c) >= 0 {
					continue
				}
				log := []Position{a, b, c}
				got := line.Cut("app", c, logOf(log...))
				if !got.IsZero() && !onLine[got] {
					t.Fatalf("%v is cut to %v", log, got)
				}
				for _, p := range log {
					if p.Compare(got) > 0 && onLine[p] {
						t.Fatalf("%v is cut to %v although %v is on the line", log, got, p)
					}
				}
			}
		}
	}
}

func TestBranchPointAndStart(t *testing.T) {
	line := history()
	for epoch, want := range map[uint64]Position{1: pos(1, 10), 4: pos(4, 25)} {
		if got, ok := line.BranchPoint("app", walstream.Epoch(epoch)); !ok || got != want {
			t.Errorf("epoch %d: %v, %v", epoch, got, ok)
		}
	}
	for _, epoch := range []uint64{0, 2, 3, 5, 7, 9} {
		if got, ok := line.BranchPoint("app", walstream.Epoch(epoch)); ok {
			t.Errorf("epoch %d: %v", epoch, got)
		}
	}
	if got, ok := line.Start("app", 4); !ok || got != pos(1, 10) {
		t.Errorf("start of 4: %v, %v", got, ok)
	}
	if _, ok := line.Start("app", 5); ok {
		t.Error("epoch 5 has a start")
	}
	if got := line.Newest(); got != 7 {
		t.Errorf("newest: %d", got)
	}
}

func TestPositionText(t *testing.T) {
	p := Position{Epoch: 3, TXID: 0x123, Checksum: 0xfedcba9876543210}
	data, err := json.Marshal(map[string]Position{"app": p})
	if want := `{"app":"0000000000000003/0000000000000123/fedcba9876543210"}`; err != nil || string(data) != want {
		t.Errorf("got %s, %v", data, err)
	}
	var back map[string]Position
	if err := json.Unmarshal(data, &back); err != nil || back["app"] != p {
		t.Errorf("got %v, %v", back, err)
	}
}

func FuzzPosition(f *testing.F) {
	f.Add("0000000000000003/0000000000000123/fedcba9876543210")
	f.Add("")
	f.Add("0000000000000003-0000000000000123-fedcba9876543210")
	f.Fuzz(func(t *testing.T, s string) {
		var p Position
		if p.UnmarshalText([]byte(s)) != nil {
			return
		}
		var q Position
		if err := q.UnmarshalText([]byte(p.String())); err != nil || q != p {
			t.Errorf("%q: %v, then %v, %v", s, p, q, err)
		}
	})
}
