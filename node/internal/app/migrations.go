package app

import (
	"cmp"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/child"
	"github.com/lsnode/lsnode/node/config"
)

// onceNotes is the information that passes between the application's restarts and its "lsnode once" calls.
type onceNotes struct {
	deployed atomic.Pointer[state.State] // see [Supervisor.Deployed]
	warning  atomic.Pointer[onceNote]
	failure  atomic.Pointer[string]      // see [Supervisor.WarnDeploy]
	release  atomic.Pointer[releaseNote] // see [Supervisor.Release]
	waiting  atomic.Pointer[string]      // see [Supervisor.NoteWaiting]
}

// onceNote is a text from an "lsnode once" call of the application process with the start number run.
type onceNote struct {
	run  uint64
	text string
}

// releaseNote holds the checksums from an "lsnode once" call of the application process with the start number run.
type releaseNote struct {
	run             uint64
	id, withoutTool string
}

// noteDeploy records that "lsnode restart-app" is about to restart the application.
func (a *Supervisor) noteDeploy() {
	a.notes.release.Store(nil)
	a.notes.failure.Store(nil)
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
	a.notes.warning.Store(&onceNote{s.Run, text})
}

// WarnDeploy is like [Supervisor.Warn], and also adds the warning to the result of a restart in progress.
func (a *Supervisor) WarnDeploy(text string) {
	a.Warn(text)
	a.notes.failure.Store(&text)
}

// NoteRelease records the release that an "lsnode once" call has named. Only the first call after each start of
// the application counts, because later ones may come from the job worker, which the followers do not run.
func (a *Supervisor) NoteRelease(id, withoutTool string) {
	if a.child == nil {
		return
	}
	s, _ := a.child.State()
	if last := a.notes.release.Load(); (last == nil || last.run != s.Run) &&
		a.notes.release.CompareAndSwap(last, &releaseNote{s.Run, id, withoutTool}) {
		a.onSettings()
	}
}

// Release returns the release of the application, or "" if it is unknown. An application that runs only on the
// primary has none, because a follower's files may have changed since it last ran.
func (a *Supervisor) Release() (id, withoutTool string) {
	if r := a.notes.release.Load(); r != nil && a.Config.ExecOn == config.ExecAlways {
		return r.id, r.withoutTool
	}
	return "", ""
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
