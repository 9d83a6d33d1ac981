package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// checkTimeout limits the search for a valid order of one history.
const checkTimeout = 20 * time.Second

// record holds a round's operations in the suite's own process, where no fault reaches them.
type record struct {
	succeeded atomic.Int64

	mu  sync.Mutex
	ops map[*workload][]*model.Op // guarded by mu while clients run

	terms []model.Term // set when the clients have stopped
}

// begin adds an operation, which the caller completes. It assigns the row, and a unique value if the operation writes.
func (r *record) begin(w *workload, kind model.Kind) *model.Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	number := len(r.ops[w])
	o := &model.Op{Kind: kind, Key: fmt.Sprint(w.name, "-", number/model.MaxOps)}
	if kind != model.Read {
		o.Value = fmt.Sprint(number, " ")
	}
	r.ops[w] = append(r.ops[w], o)
	return o
}

func (r *record) all() []*model.Op { return slices.Concat(slices.Collect(maps.Values(r.ops))...) }

// judge checks all rows, given their final contents. The clients must have stopped.
func (r *record) judge(final map[string]string) verdicts {
	result, stalls := verdicts{}, model.Stalls(r.all())
	for w, all := range r.ops {
		for ops := range slices.Chunk(all, model.MaxOps) {
			key := ops[0].Key
			row := model.Row{Key: key, Ops: ops, Final: final[key], Reads: w.reads, Stalls: stalls, Terms: r.terms}
			result.add(w, model.Judge(row, checkTimeout))
		}
	}
	return result
}

// save writes the operations to a file, one JSON object per line.
func (r *record) save(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	buffer := bufio.NewWriter(f)
	encoder := json.NewEncoder(buffer)
	for _, o := range r.all() {
		if err := encoder.Encode(o); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return errors.Join(buffer.Flush(), f.Close())
}
