package app

import (
	"cmp"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/child"
)

// onceNotes is the information that passes between the application's restarts and its "lsnode once" calls.
type onceNotes struct {
	deployed atomic.Pointer[state.State] // see [Supervisor.Deployed]
	warning  atomic.Pointer[onceWarning]
}

// onceWarning is a warning from "lsnode once" to the application process with the start number run.
type onceWarning struct {
	run  uint64
	text string
}

// noteDeploy records that "lsnode restart-app" is about to restart the application.
func (a *Supervisor) noteDeploy() {
	if a.epoch() != 0 {
		a.notes.deployed.Store(a.Cluster.State())
	}
}

// Deployed returns the cluster's state at the last "lsnode restart-app" that found this node primary, or nil. A task
// with --every-deploy is due if it has not been attempted since.
func (a *Supervisor) Deployed() *state.State { return a.notes.deployed.Load() }

// Warn adds a warning from "lsnode once" to the application's status, until the application restarts.
func (a *Supervisor) Warn(text string) {
	s, _ := a.mainChild().State()
	a.notes.warning.Store(&onceWarning{s.Run, text})
}

// mainChild returns the application, or the job worker if the node runs nothing else.
func (a *Supervisor) mainChild() *child.Child { return cmp.Or(a.child, a.worker.child) }

// warning returns the warning for the current run of mainChild, or "".
func (a *Supervisor) warning() string {
	s, _ := a.mainChild().State()
	if w := a.notes.warning.Load(); w != nil && w.run == s.Run {
		return w.text
	}
	return ""
}
