package state

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
)

func sentIn(epoch uint64, cursors map[string]string, receivers ...string) Command {
	return Command{Sent: &Sent{Epoch: epoch, Cursors: cursors, Receivers: receivers}}
}

// The cluster state stores cursors that record how far each consumer has read a database's row changes. The
// cursors survive a failover, cannot be overwritten by the old primary, and are deleted with their database. A
// Raft snapshot with cursors must use at least format version 3, so that older binaries reject it.
func TestSent(t *testing.T) {
	s := mustApply(t, cluster(t), Command{AddDatabase: &AddDatabase{Name: "web"}}, candidacy("n1"), promote(1, "n1", Position{}),
		sentIn(1, map[string]string{"crm/app": "a1", "crm/web": "w1", "crm/gone": "g1"}),
		candidacy("n2"), promote(2, "n2", Position{Epoch: 1, TXID: 1}), sentIn(2, map[string]string{"crm/app": "a2"}))
	if _, err := tryApply(t, s, sentIn(1, map[string]string{"crm/app": "a1"})); !errors.Is(err, ErrStaleEpoch) {
		t.Errorf("the last primary notes: %v", err)
	}
	for _, c := range []Command{sentIn(2, map[string]string{"": "a"}), sentIn(2, map[string]string{"crm/app": strings.Repeat("x", MaxSentPlace+1)})} {
		if _, err := tryApply(t, s, c); !errors.Is(err, ErrInvalid) {
			t.Errorf("%.80v: %v", c.Sent, err)
		}
	}
	if want := map[string]string{"crm/app": "a2", "crm/web": "w1"}; !maps.Equal(s.Sent, want) {
		t.Errorf("%v, want %v", s.Sent, want)
	}
	b, err := s.Encode()
	if err != nil || !strings.Contains(string(b), `"version":3,`) {
		t.Errorf("%s, %v", b, err)
	}
	if s, err = Decode(b); err != nil {
		t.Fatal(err)
	}
	s = mustApply(t, s, Command{RemoveDatabase: &RemoveDatabase{Name: "app"}})
	if want := map[string]string{"crm/web": "w1"}; !maps.Equal(s.Sent, want) {
		t.Errorf("%v, want %v", s.Sent, want)
	}
}

// The cluster state stores at most MaxSent cursors. A cursor records how far a sink, such as a webhook, has
// received a database's row changes.
//
// Saving too many cursors evicts those of sinks that are no longer configured. If that is not enough, the save
// fails.
func TestSentIsBounded(t *testing.T) {
	s := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}))
	cursors := map[string]string{}
	for i := range MaxSent {
		cursors[SentKey(fmt.Sprint("old", i), "app")] = "x"
	}
	s = applyUnchecked(t, s, sentIn(1, cursors))
	s = applyUnchecked(t, s, sentIn(1, map[string]string{"crm/app": "a"}, "crm", "old7"))
	if len(s.Sent) != 2 {
		t.Errorf("%d are kept", len(s.Sent))
	}
	cursors["crm/app"] = "a"
	var all []string
	for key := range cursors {
		all = append(all, strings.TrimSuffix(key, "/app"))
	}
	if err := s.recordSent(*sentIn(1, cursors, all...).Sent); !errors.Is(err, ErrManySent) || len(s.Sent) != 2 {
		t.Errorf("%v; %d are kept", err, len(s.Sent))
	}
}

// A sink is a consumer of row changes. By default, delivery to a new sink skips all earlier data, so mistaking
// an old sink for a new one loses changes. An old sink must not count as new after its saved progress is
// deleted, or after a restore from the archive.
func TestIsNewSink(t *testing.T) {
	s := &State{Databases: []string{"app"}, Primary: Primary{Epoch: 1}, History: []Term{{Epoch: 1}}}
	if err := s.recordSent(*sentIn(1, map[string]string{"crm/app": "a"}, "crm").Sent); err != nil {
		t.Fatal(err)
	}
	if err := s.removeDatabase(RemoveDatabase{Name: "app"}); err != nil {
		t.Fatal(err)
	}
	if len(s.Sent) != 0 || s.IsNewSink("crm") || !s.IsNewSink("cr") {
		t.Errorf("after unregister: cursors %v, sinks %v", s.Sent, s.Sinks)
	}
	if old := (&State{Sent: map[string]string{"crm/app": "a"}}); old.IsNewSink("crm") || !old.IsNewSink("cr") {
		t.Error("a snapshot of an older version is misjudged")
	}
	if recreated := (&State{History: []Term{{Epoch: Beyond(3, "n1") + 1}}}); recreated.IsNewSink("crm") {
		t.Error("a sink is new in a cluster that was recreated from its archive")
	}
}
