package store

import (
	"path"
	"slices"
	"sync"
	"time"
)

// Fault describes a failure to inject into a [Memory] store. The zero value matches every call and has no
// effect.
type Fault struct {
	// Kind, Key, Skip and Times select the calls that the fault applies to.
	Kind Kind   // Request kind to match; empty matches all kinds. Replace counts as KindPut.
	Key  string // path.Match pattern for the key (for List, the prefix); empty matches all
	Skip int    // number of matching calls to let through first
	// The Times field limits how many calls the fault is injected into. Zero means no limit.
	Times int

	// The remaining fields say what happens to an affected call. Their effects can be combined.
	Err   error         // returned without performing the operation
	Lost  error         // returned after performing a write or delete, to simulate a lost response
	Delay time.Duration // wait before the operation, cut short if the context is canceled
	// If Cut is positive, the reader from Get fails after Cut-1 bytes, to simulate a broken connection. A Get
	// of fewer than Cut bytes is unaffected.
	Cut int64
}

// faults holds the injected faults and counts the calls that matched each.
type faults struct {
	mu    sync.Mutex
	rules []rule
}

type rule struct {
	Fault
	seen int
}

func (f *faults) set(all []Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = nil
	for _, fault := range all {
		f.rules = append(f.rules, rule{Fault: fault})
	}
}

// match returns the first fault that applies to a call, or the zero Fault.
func (f *faults) match(kind Kind, keys ...string) Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.rules {
		r := &f.rules[i]
		if r.Kind != "" && r.Kind != kind || r.Key != "" && !slices.ContainsFunc(keys, r.matches) {
			continue
		}
		r.seen++
		if r.seen > r.Skip && (r.Times == 0 || r.seen <= r.Skip+r.Times) {
			return r.Fault
		}
	}
	return Fault{}
}

func (r *rule) matches(key string) bool {
	ok, err := path.Match(r.Key, key)
	return ok && err == nil
}
