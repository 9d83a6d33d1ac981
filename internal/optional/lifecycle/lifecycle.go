// Package lifecycle is the state machine of the application that a node runs. A deploy, a promotion and a crash
// all lead through the same phases, which tell the proxies where to send a request and how long to hold it.
//
//	Unknown ─▶ Starting ─▶ Serving ─▶ a deploy or a promotion ─▶ Restarting ─▶ Starting …
//	              │           ├─────▶ a crash ─▶ Starting …
//	              │           └─────▶ the node's shutdown ─▶ Stopping
//	              └─▶ Failing ◀─▶ Retrying ─▶ Serving
//
// The package is pure. The phase is computed from what the supervisor observes, so no transition can be missed.
package lifecycle

import "net/http"

// Phase is a state of the application.
type Phase int

// The phases.
const (
	Unknown    Phase = iota // no process runs, or its health check is inconclusive; only a request shows whether the target works
	Starting                // the process is loading
	Serving                 // the process responds
	Restarting              // the node is draining, inspecting or replacing the process
	Retrying                // the process is loading after repeated failures
	Failing                 // the process keeps exiting or responding with server errors
	Stopping                // the node is shutting down
)

// Accepts reports whether the application may receive requests.
func (p Phase) Accepts() bool { return p == Unknown || p == Serving || p == Failing }

// Awaited reports whether the application is expected to serve soon, so that it is worth holding a request longer.
func (p Phase) Awaited() bool { return p == Starting || p == Restarting }

// Facts is what the supervisor observes.
type Facts struct {
	Stopping bool // the node is shutting down
	Draining bool // the node is waiting for the requests in flight, to stop the process
	Promoted bool // the node has become primary, and the process has yet to be restarted or found able to write
	Wanted   bool // the process should run
	Running  bool // the process runs and has not been told to stop
	Overdue  bool // the process has had enough time to load

	Failures   int  // consecutive exits that the node has not requested
	BackingOff bool // the process has exited, and its next start is being delayed
	Trial      bool // the release is new, and has never worked
	Deploying  bool // a deploy is waiting for the health check, or may still restore the previous release
	// FirstRun means that a promotion has requested a start, and no later start has followed. That run is awaited despite
	// earlier failures, because the host may have been repaired, or the application may fail only on a read-only replica.
	// It still gets no requests on an inconclusive health check.
	FirstRun bool

	Healthy bool // the process has passed its health check
	Status  int  // the HTTP status of the process's latest health check, or 0 if there was no response
	// Inconclusive means that the default health check cannot tell whether the process is loading or the page is
	// always slow or unavailable, and that requests have waited long enough for it.
	Inconclusive bool
}

// Loading reports whether an HTTP status, or 0 for no response, is typical of a web server whose application is
// still loading.
func Loading(status int) bool {
	return status == 0 || status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout
}

// Phase returns the phase that the facts show.
//
// Outside a deploy, a failed health check never keeps requests away for long, because the check may be
// misconfigured or may concern a single page.
func (f Facts) Phase() Phase {
	failed := f.Failures > 1 || f.Failures > 0 && f.Trial // one crash of a working release is an ordinary restart
	retrying := failed && !f.FirstRun
	switch {
	case f.Stopping:
		return Stopping
	case f.Draining:
		return Restarting
	case f.BackingOff && f.Wanted && failed:
		return Failing
	case f.BackingOff && f.Wanted:
		return Starting
	case f.Promoted, f.Wanted && !f.Running && !retrying:
		return Restarting
	case !f.Wanted:
		return Unknown
	case f.Healthy:
		return Serving
	case f.Deploying && !failed:
		return Restarting
	case !Loading(f.Status) && f.Status < http.StatusInternalServerError:
		return Serving
	case f.Overdue && f.Status == 0, f.Inconclusive && f.Running && !failed:
		return Unknown
	case !Loading(f.Status), f.Overdue:
		return Failing
	case retrying:
		return Retrying
	}
	return Starting
}
