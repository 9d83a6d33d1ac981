package feature

import (
	"maps"
	"testing"
	"time"
)

func TestDowngradeSpreadsDespiteWrongClock(t *testing.T) {
	now := time.Unix(1e9, 0)
	ahead, right := Table{}, Table{}
	ahead.Observe("n3", Reported, now.Add(24*time.Hour))
	if !right.Merge(ahead) || right.Merge(ahead) {
		t.Error("only the first merge should report a change")
	}
	if !right.Observe("n3", Timing, now) || right.Merge(ahead) || !ahead.Merge(right) {
		t.Error("the downgrade should change each table once")
	}
	if !maps.Equal(ahead, right) || ahead["n3"].Level != Timing {
		t.Errorf("tables are %v and %v, want level %d in both", ahead, right, Timing)
	}
}

func TestMergePrefersLowerLevelAndIgnoresUnknown(t *testing.T) {
	table := Table{"a": {Reported, 7}, "b": {Timing, 7}, "c": {Timing, 7}}
	table.Merge(Table{"a": {Timing, 7}, "b": {Reported, 7}, "c": {0, 8}})
	if want := (Table{"a": {Timing, 7}, "b": {Timing, 7}, "c": {Timing, 7}}); !maps.Equal(table, want) {
		t.Errorf("got %v, want %v", table, want)
	}
}

func TestPruneRetainsMembersAndRecentRecords(t *testing.T) {
	now, table := time.Unix(1e9, 0), Table{}
	table.Observe("dead member", Current, now.Add(-1000*time.Hour))
	table.Observe("removed", Current, now.Add(-time.Hour))
	table.Observe("joining", Current, now)
	table.Prune(func(id string) bool { return id == "dead member" }, now)
	if _, ok := table["removed"]; ok || len(table) != 2 {
		t.Errorf("got %v", table)
	}
}
