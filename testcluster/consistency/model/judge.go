package model

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// MaxOps is the number of operations after which a workload must move to a new row. Checking linearizability is
// NP-complete, so histories have to be short.
const MaxOps = 200

// Promise is the consistency that reads must have. Confirmed writes must always be linearizable.
type Promise int

// The promises, from the strongest to the weakest. Only Linearizable applies to registers.
const (
	Linearizable Promise = iota
	Monotonic            // a read includes everything that its session has written or read
	OwnWrites            // a read includes everything that its session has written
	AnyPrefix            // a read shows whole commits, in their order
)

// Row is the record of one row.
type Row struct {
	Key    string
	Ops    []*Op
	Final  string // the content after all operations have returned and the cluster has recovered
	Reads  Promise
	Stalls []Stall
	Terms  []Term
}

// Verdict is the result of checking any number of histories.
type Verdict struct {
	Judged     int // successful operations on rows whose histories were all decided
	Writes     int // the writes among them
	Histories  int
	Undecided  int // histories whose check timed out
	Violations []Violation
}

// Add merges another verdict into v.
func (v *Verdict) Add(other Verdict) {
	v.Judged += other.Judged
	v.Writes += other.Writes
	v.Histories += other.Histories
	v.Undecided += other.Undecided
	v.Violations = append(v.Violations, other.Violations...)
}

// Err returns nil only if the verdict is evidence that the promises held.
func (v Verdict) Err() error {
	switch {
	case len(v.Violations) > 0:
		return fmt.Errorf("%d of %d histories break a promise, such as %s", len(v.Violations), v.Histories, v.Violations[0])
	case v.Undecided*100 > v.Histories:
		return fmt.Errorf("%d of %d histories are undecided, which is over 1%%", v.Undecided, v.Histories)
	case v.Judged == 0:
		return fmt.Errorf("no operation succeeded in %d histories", v.Histories)
	}
	return nil
}

// Violation is a history that its model rejects.
type Violation struct {
	History string // the row's key, and the session if there is one
	Op      *Op    // the first operation that the longest valid order leaves out
	model   porcupine.Model
	info    porcupine.LinearizationInfo
}

// String names the history and the operation.
func (v Violation) String() string { return fmt.Sprintf("%s at %s", v.History, v.Op) }

// Draw writes Porcupine's timeline of the history to an HTML file.
func (v Violation) Draw(path string) error { return porcupine.VisualizePath(v.model, v.info, path) }

// Judge checks a row's histories. The timeout applies to each history.
func Judge(r Row, timeout time.Duration) (v Verdict) {
	v.check(r.Key, rowModel(r.Final), r.confirmedHistory(), timeout)
	sessions, model := r.sessionHistories(), r.sessionModel()
	for _, name := range slices.Sorted(maps.Keys(sessions)) {
		v.check(r.Key+"-"+name, model, sessions[name], timeout)
	}
	for _, o := range r.Ops {
		if o.Outcome == OK && v.Undecided == 0 {
			v.Judged++
			if o.Kind != Read {
				v.Writes++
			}
		}
	}
	return v
}

func (v *Verdict) check(name string, model porcupine.Model, history []porcupine.Operation, timeout time.Duration) {
	v.Histories++
	switch result, info := porcupine.CheckOperationsVerbose(model, history, timeout); result {
	case porcupine.Unknown:
		v.Undecided++
	case porcupine.Illegal:
		v.Violations = append(v.Violations, Violation{name, firstUnexplained(history, info), model, info})
	}
}

// firstUnexplained returns the operation that returned first among those outside the longest partial linearization.
func firstUnexplained(history []porcupine.Operation, info porcupine.LinearizationInfo) *Op {
	var longest []int
	for _, partial := range info.PartialLinearizations()[0] {
		if len(partial) > len(longest) {
			longest = partial
		}
	}
	first := -1
	for i, o := range history {
		if !slices.Contains(longest, i) && (first < 0 || o.Return < history[first].Return) {
			first = i
		}
	}
	return history[first].Input.(*Op)
}

// operation converts an operation that must take effect by the given time.
func operation(o *Op, by time.Duration) porcupine.Operation {
	return porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Call), Return: int64(by)}
}

func describe(input, _ any) string { return input.(*Op).String() }
