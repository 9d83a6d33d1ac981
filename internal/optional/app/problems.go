package app

import "time"

// WritesRemedy is the advice for [Faults].WritesFail.
const WritesRemedy = "read the application's log and restart the application, with lsnode restart-app if lsnode runs it; " +
	"a restored release may not fit the failed one's schema, so deploy a release that does; " +
	"the first commit ends this problem. If only a broken page has failed, run lsnode accept there"

// Faults holds the signs that the application may be unable to write, now or after its next start.
type Faults struct {
	WritesFail bool   // see [Supervisor.AwaitRecovery]
	Daemon     string // describes a daemon that has outlived a restart
	Hook       error  // the failure of this term's promote hook
	Signal     error  // names a running process for which the kernel has refused a signal
	Release    error  // names the working directory, if it is missing
	Service    error  // why the health page keeps failing; see [Supervisor.WatchService]
}

// Faults returns the application's current faults.
func (a *Supervisor) Faults() Faults {
	term := a.writesFail.Load()
	f := Faults{WritesFail: term != nil && !committed(term.session), Signal: a.checkSignals(),
		Release: a.checkRelease(), Service: a.checkService()}
	if text := a.daemon.Load(); text != nil {
		f.Daemon = *text
	}
	if h := a.failedHook.Load(); h != nil && h.epoch == a.epoch() {
		f.Hook = h.err
	}
	return f
}

// failedHook describes a failure of the promote hook.
type failedHook struct {
	epoch uint64
	err   error
	at    time.Time
}

// ReportFailedHook makes a failure of the promote hook a problem, until the given epoch ends or the operator clears it.
// A commit does not clear it, because the hook may have had another purpose, such as moving an IP address.
func (a *Supervisor) ReportFailedHook(epoch uint64, err error) {
	a.failedHook.Store(&failedHook{epoch, err, time.Now()})
}

// ClearFailedHook ends that problem and restores the host's rank. It reports whether either was necessary.
func (a *Supervisor) ClearFailedHook() bool {
	h := a.failedHook.Swap(nil)
	return h != nil && (h.epoch == a.epoch() || a.lowersRank(h))
}
