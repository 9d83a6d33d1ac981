package proctree

import (
	"errors"
	"maps"
	"slices"
	"syscall"
	"time"
)

const (
	// Notice is how long before a planned kill every process of a worker has got SIGTERM.
	Notice = time.Second
	// killTimeout limits the wait for the processes to disappear after SIGKILL.
	killTimeout = time.Second
	// The interval between the steps of a stop stays within these limits.
	minStepInterval = 10 * time.Millisecond
	maxStepInterval = 200 * time.Millisecond
)

// Command describes the processes that a [Stopper] stops.
type Command struct {
	// First is the ID of the first process and of its group, or 0 if only daemons are left.
	First int
	// Exited is closed when the first process has exited. It is nil if First is 0.
	Exited <-chan struct{}
	// Worker selects the rule for job workers; see [Stopper].
	Worker bool
	// List returns the running processes, given its previous result.
	List func(known Table) Table

	// OnOrphan is called before SIGTERM is sent to a process that no parent will stop. It may be nil.
	OnOrphan func(pid int, p Process)
	// OnRefusal is called if the kernel refuses a signal other than SIGKILL; see [Stopper.Survivors] for that one.
	OnRefusal func(refused Table, s syscall.Signal)
}

// A Stopper stops the processes of one command. Each gets at most one SIGTERM, because many programs skip their cleanup at
// a second one. It is not safe for concurrent use.
//
// A server's whole process group gets SIGTERM, which is the fastest way to stop it. For a worker, that would kill the
// children of a pool, such as Celery's, in the middle of their jobs. So only the worker's first process gets the signal. A
// shell does not forward it, so the children of a signaled shell get it too, unless they have left the group. That includes a
// shell to which a launcher such as sudo forwards the signal.
//
// The launchers su and runuser would kill their child two seconds after SIGTERM, so that child gets the signal instead. If they
// have given a server its own process group, that whole group gets it.
//
// Any other process gets SIGTERM when its parent has exited, because a process manager stops its children in its own way,
// and a cleanup may run further commands. A server's orphans and a worker's daemons also wait for the first process, which
// may need them. The helpers that a worker's last job starts in the background wait for the worker's original processes.
// Shortly before a worker is killed, all its remaining processes get SIGTERM, in case a launcher has not forwarded it.
//
// A worker's log writer, such as tee, gets no SIGTERM, because the running job would fail at its next output. The first process
// always gets it, because the other processes wait for that one.
type Stopper struct {
	command Command

	members    Table     // as of the last refresh
	terminated Table     // the processes that have got SIGTERM, or whose child has got it in their place
	original   Table     // the members when the stop began
	daemons    Table     // the members that had left their parent and the group when the stop began
	began      time.Time // when Terminate was first called, or zero
	noticed    bool      // GiveNotice has been called

	killedAt  time.Time // when SIGKILL was first sent, or zero
	killed    Table     // the processes that have got SIGKILL
	survivors Table     // the processes for which the kernel has refused the last SIGKILL
}

// NewStopper returns a Stopper that has sent no signal yet.
func NewStopper(c Command) *Stopper {
	return &Stopper{command: c, members: Table{}, terminated: Table{}, daemons: Table{}, killed: Table{}}
}

// Include adds processes that the command's List would not find by itself.
func (s *Stopper) Include(more Table) { maps.Copy(s.members, more) }

func (s *Stopper) refresh() { s.members = s.command.List(s.members) }

func (s *Stopper) firstRuns() bool {
	select {
	case <-s.command.Exited:
		return false
	default:
		return s.command.First != 0
	}
}

func (s *Stopper) isOrphan(p Process) bool { return !s.members[p.Parent].Runs() }

// SignalGroup sends a signal to the process group. It first lists the members, which the signal may orphan.
func (s *Stopper) SignalGroup(sig syscall.Signal) {
	s.refresh()
	s.signalGroup(sig)
}

// signalGroup reports a refusal only if no process has got the signal. A partial one is no fault yet, because a wrapper
// such as sudo forwards signals.
func (s *Stopper) signalGroup(sig syscall.Signal) {
	if s.command.First != 0 && errors.Is(syscall.Kill(-s.command.First, sig), syscall.EPERM) && sig != syscall.SIGKILL {
		s.command.OnRefusal(s.members, sig)
	}
}

// Terminate asks the command to exit. Further calls do nothing.
func (s *Stopper) Terminate() {
	if !s.began.IsZero() {
		return
	}
	s.began = time.Now()
	s.refresh()
	s.original = maps.Clone(s.members)
	group := Table{}
	for pid, p := range s.members {
		if p.Group == s.command.First {
			group[pid] = p
		} else if s.isOrphan(p) {
			s.daemons[pid] = p
		}
	}
	switch {
	case !s.command.Worker:
		s.terminateGroup(group)
	case s.firstRuns():
		s.terminate(s.command.First)
	}
}

// terminateGroup sends SIGTERM to the members of a server's process group, in one call unless a launcher must be spared.
func (s *Stopper) terminateGroup(group Table) {
	pids := group.oldestFirst()
	if !slices.ContainsFunc(pids, func(pid int) bool { return s.recipient(pid) != pid }) {
		maps.Copy(s.terminated, group)
		s.signalGroup(syscall.SIGTERM)
		return
	}
	for _, pid := range pids {
		s.terminate(pid)
	}
}

// terminateGroupOf sends SIGTERM to the members of the process group that the given process leads, if it leads one.
func (s *Stopper) terminateGroupOf(leader int) {
	for _, pid := range s.members.oldestFirst() {
		if s.members[pid].Group == leader {
			s.terminate(pid)
		}
	}
}

func (s *Stopper) isTerminated(pid int) bool {
	earlier, ok := s.terminated[pid]
	return ok && earlier.start == s.members[pid].start
}

// needsSignal reports whether a member has yet to get SIGTERM.
func (s *Stopper) needsSignal(pid int) bool {
	if s.isTerminated(pid) {
		return false
	}
	return !s.command.Worker || pid == s.command.First || !isLogWriter(pid)
}

// terminate sends SIGTERM to one process, if it needs one. In a worker, it continues with the children to which that
// process cannot be expected to forward the signal.
func (s *Stopper) terminate(pid int) {
	if !s.needsSignal(pid) {
		return
	}
	if recipient := s.recipient(pid); recipient != pid {
		for launcher := recipient; launcher != pid; {
			launcher = s.members[launcher].Parent
			s.terminated[launcher] = s.members[launcher] // it would forward a second signal
		}
		s.terminate(recipient)
		if !s.command.Worker {
			s.terminateGroupOf(recipient)
		}
		return
	}
	var stranded []int
	if s.command.Worker {
		stranded = s.strandedBelow(pid) // before the signal ends a shell
	}
	target := s.members[pid]
	s.terminated[pid] = target
	if refused := (Table{pid: target}).Signal(syscall.SIGTERM); len(refused) > 0 {
		s.command.OnRefusal(refused, syscall.SIGTERM)
		if s.command.Worker {
			stranded = s.childrenInGroup(pid)
		}
	}
	for _, descendant := range stranded {
		s.terminate(descendant)
	}
}

// recipient returns the process that gets SIGTERM in place of the given one. That is the process itself, unless the signal
// would reach su or runuser. If only that launcher may signal its child, two seconds are better than no signal.
func (s *Stopper) recipient(pid int) int {
	recipient := pid
	for launcher := pid; isRelay(launcher); {
		child, ok := s.youngestChild(launcher)
		if !ok {
			break
		}
		if isImpatient(launcher) && !errors.Is(syscall.Kill(child, 0), syscall.EPERM) {
			recipient = child
		}
		launcher = child
	}
	return recipient
}

// youngestChild returns the command that a launcher has started. Older children stem from a shell that the launcher has replaced.
func (s *Stopper) youngestChild(pid int) (child int, ok bool) {
	for _, child := range slices.Backward(s.members.oldestFirst()) {
		if s.members[child].Parent == pid {
			return child, true
		}
	}
	return 0, false
}

// strandedBelow returns the descendants that a SIGTERM for the given process does not reach, because it ends at a shell.
func (s *Stopper) strandedBelow(pid int) (stranded []int) {
	switch {
	case isShell(pid):
		return s.childrenInGroup(pid)
	case isRelay(pid):
		for _, child := range s.childrenInGroup(pid) {
			stranded = append(stranded, s.strandedBelow(child)...)
		}
	}
	return stranded
}

// childrenInGroup returns the children of a process that have stayed in its process group.
func (s *Stopper) childrenInGroup(pid int) (children []int) {
	for child, p := range s.members {
		if p.Parent == pid && p.Group == s.members[pid].Group {
			children = append(children, child)
		}
	}
	return children
}

// GiveNotice sends SIGTERM to each process of a worker that has not got it, because a kill is near. Further calls do
// nothing, so that they cannot interrupt the commands of a cleanup.
func (s *Stopper) GiveNotice() {
	if s.noticed || !s.command.Worker {
		return
	}
	s.noticed = true
	s.refresh()
	// Parents come first. One that saw its child die before its own signal would skip its cleanup, or start the next job.
	for _, pid := range s.members.oldestFirst() {
		s.terminate(pid)
	}
}

// Step sends the signals that are due, and reports whether the stop is over. That is so when all processes have exited, or
// soon after SIGKILL, which they get at killAt unless that is zero. Once the command has been asked to exit, or its first
// process has exited, call Step after each [Stopper.Interval].
func (s *Stopper) Step(killAt time.Time) (over bool) {
	planned, firstRuns := !killAt.IsZero(), s.firstRuns()
	if planned && time.Until(killAt) <= 0 {
		return s.kill()
	}
	if firstRuns && !s.command.Worker {
		return false
	}
	s.Terminate()
	s.refresh()
	finishesJob := s.finishesJob()
	for pid, p := range s.members {
		awaitsFirst := firstRuns && s.daemons[pid].Runs()
		helpsJob := finishesJob && !s.isOriginal(pid)
		if s.isOrphan(p) && !awaitsFirst && !helpsJob && s.needsSignal(pid) {
			if s.command.OnOrphan != nil {
				s.command.OnOrphan(pid, p)
			}
			s.terminate(pid)
		}
	}
	if planned && time.Until(killAt) <= Notice {
		s.GiveNotice()
	}
	return !firstRuns && len(s.members) == 0
}

// isOriginal reports whether a member has run since the stop began.
func (s *Stopper) isOriginal(pid int) bool {
	earlier, ok := s.original[pid]
	return ok && earlier.start == s.members[pid].start
}

// finishesJob reports whether one of a worker's original processes, other than a daemon or a log writer, is still running.
func (s *Stopper) finishesJob() bool {
	for pid := range s.members {
		if s.isOriginal(pid) && !s.daemons[pid].Runs() && !isLogWriter(pid) {
			return s.command.Worker
		}
	}
	return false
}

func (s *Stopper) kill() (over bool) {
	if s.killedAt.IsZero() {
		s.killedAt = time.Now()
	}
	s.SignalGroup(syscall.SIGKILL)
	s.survivors = s.members.Signal(syscall.SIGKILL)
	for pid, p := range s.members {
		if _, refused := s.survivors[pid]; !refused {
			s.killed[pid] = p
		}
	}
	return len(s.members) == 0 || time.Since(s.killedAt) > killTimeout
}

// Interval returns the pause before the next step. It grows for a worker, whose job may take hours while the site serves.
func (s *Stopper) Interval() time.Duration {
	if !s.command.Worker || !s.killedAt.IsZero() {
		return minStepInterval
	}
	return min(max(time.Since(s.began)/50, minStepInterval), maxStepInterval)
}

// Killed returns the processes that have got SIGKILL.
func (s *Stopper) Killed() Table { return s.killed }

// Survivors returns the processes for which the kernel has refused the last SIGKILL.
func (s *Stopper) Survivors() Table { return s.survivors }
