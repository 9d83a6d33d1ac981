package archiving

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"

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
