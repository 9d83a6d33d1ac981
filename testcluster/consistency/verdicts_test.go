package main

import (
	"slices"
	"testing"

	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

func TestPromisesMustHoldAndControlsMustFail(t *testing.T) {
	for _, c := range []struct {
		name             string
		promise, control string // the final rows
		passes           bool
	}{
		{"only the control loses its write", "0 ", "", true},
		{"both lose their writes", "", "", false},
		{"neither loses its write", "0 ", "0 ", false},
	} {
		r := record{ops: map[*workload][]*model.Op{}}
		promise, control := r.begin(sqlRetry, model.Add), r.begin(noWait, model.Add)
		promise.Outcome, control.Outcome = model.OK, model.OK
		result := r.judge(map[string]string{promise.Key: c.promise, control.Key: c.control})
		if err := result.err(); (err == nil) != c.passes || result.promised().Judged != 1 {
			t.Errorf("%s: got %v for\n%s", c.name, err, result)
		}
	}
}

func TestLongWorkloadIsSplitIntoShortHistories(t *testing.T) {
	r, final := record{ops: map[*workload][]*model.Op{}}, map[string]string{}
	for range 2*model.MaxOps + 1 {
		o := r.begin(sqlRetry, model.Add)
		o.Outcome = model.OK
		final[o.Key] += o.Value
	}
	if v := r.judge(final)[sqlRetry]; v.Err() != nil || v.Histories != 3 || v.Judged != 2*model.MaxOps+1 {
		t.Errorf("got %s, want all operations in 3 legal histories", counts(v))
	}
}

func TestEveryScriptHasAControl(t *testing.T) {
	for _, s := range scripts {
		if !slices.ContainsFunc(s.workloads, func(w *workload) bool { return w.control }) {
			t.Errorf("nothing shows that the fault of script %q takes effect", s.name)
		}
	}
}
