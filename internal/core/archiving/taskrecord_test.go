package archiving

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
)

func TestDeposedPrimaryCannotReplaceTaskRecord(t *testing.T) {
	st := store.NewMemory(nil)
	if err := writeTaskRecord(t.Context(), st, taskRecord{Epoch: 2, Revision: 1}); err != nil {
		t.Fatal(err)
	}
	late := writeTaskRecord(t.Context(), st, taskRecord{Epoch: 1, Revision: 9})
	if r, _, err := readTaskRecord(t.Context(), st); late == nil || err != nil || r.Epoch != 2 {
		t.Errorf("the late write returned %v, and the record is %+v, %v", late, r, err)
	}
}

// A destination that lags behind does not know the migrations in the other destination's databases.
func TestRecoveryNeedsTaskRecordOfItsSource(t *testing.T) {
	var sources []restore.Destination
	var stores []store.Store
	for range 2 {
		st := namedStore{store.NewMemory(nil), rand.Text()}
		stores = append(stores, st)
		sources = append(sources, restore.Destination{URL: st.URL(), Open: func(context.Context) (store.Store, error) { return st, nil }})
	}
	_, err := stores[0].Replace(t.Context(), layout.TasksKey, "", []byte("damaged"), nil)
	if err := errors.Join(err, writeTaskRecord(t.Context(), stores[1], taskRecord{Epoch: 1, Revision: 1})); err != nil {
		t.Fatal(err)
	}
	b := &Bootstrap{Node: Node{Logger: slog.New(slog.DiscardHandler)}}
	for i, want := range []error{errTaskRecordUnreadable, nil} {
		r := &bootstrapRestore{bootstrap: b, sources: sources, planned: []plannedRestore{{point: &restore.Point{Store: stores[i]}}}}
		if err := r.readTasks(t.Context()); !errors.Is(err, want) {
			t.Errorf("restoring from destination %d: %v, want %v", i, err, want)
		}
	}
}

// A record that is too large loses the positions of old tasks, but no task.
func TestLargeTaskRecord(t *testing.T) {
	var r taskRecord
	for i := range 4 {
		changes := map[string][]state.Span{}
		for range 8000 {
			changes[rand.Text()+rand.Text()] = []state.Span{{From: 1, To: 2}}
		}
		r.History.Tasks = append(r.History.Tasks, state.Task{ID: fmt.Sprint(i), End: state.TaskDone, Changes: changes})
	}
	stored, err := r.encode()
	if err != nil || len(stored) > maxTaskRecord {
		t.Fatalf("%d bytes, %v", len(stored), err)
	}
	got, err := decodeTaskRecord(stored)
	if tasks := got.History.Tasks; err != nil || len(tasks) != 4 || len(tasks[0].Changes) > 0 || len(tasks[3].Changes) != 8000 {
		t.Errorf("%d tasks, %v", len(tasks), err)
	}
	if len(r.History.Tasks[0].Changes) == 0 {
		t.Error("encode has modified the cluster's state")
	}
	stored[len(stored)/2]++
	if _, err := decodeTaskRecord(stored); !errors.Is(err, errTaskRecordUnreadable) {
		t.Errorf("a damaged record yields %v", err)
	}
}
