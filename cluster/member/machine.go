package member

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Machine is the Raft state machine that holds the replicated state. Raft calls Apply and Restore one at a
// time. State may be called at any time.
type Machine struct {
	current atomic.Pointer[state.State]
	applied atomic.Uint64 // log index of the last command that current includes; a snapshot does not advance it
	changed *notify.Notifier
	logger  *slog.Logger
	// failed holds the error that stopped this Raft state machine. It is set once, when a log entry or snapshot
	// comes from a newer lsnode. From then on the state machine applies nothing and takes no snapshot. The
	// unreadable data thus stays in the Raft log until this node is upgraded.
	failed    atomic.Pointer[error]
	onFailure func(error) // if not nil, called when an entry or snapshot requires a newer version
	// reportPending is set while a notification of archive reports is scheduled.
	reportPending atomic.Bool
}

// Each database sends archive reports, and many watchers of the state visit every database. The reports within
// reportDelay therefore share one notification.
const reportDelay = time.Second

// archiveReport starts the encoding of a [state.Archive] command.
var archiveReport = fmt.Appendf(nil, `{"v":%d,"archive":`, state.CommandVersion)

var _ consensus.Machine = (*Machine)(nil)

// Result is the value that [Machine.Apply] returns.
type Result struct {
	epoch uint64 // the cluster's epoch counter after the command; for a Candidacy command, the candidate's epoch
	index uint64 // the command's log index
	Err   error  // why the command was rejected
}

// NewMachine returns a Machine with an empty state. The Machine signals the given notifier after every update.
func NewMachine(changed *notify.Notifier, logger *slog.Logger) *Machine {
	m := &Machine{changed: changed, logger: logger}
	m.current.Store(state.New())
	return m
}

// Apply implements [consensus.Machine]. It returns a [Result].
func (m *Machine) Apply(index uint64, command []byte) any {
	if err := m.Failure(); err != nil {
		return Result{Err: err}
	}
	next, epoch, err := state.Apply(m.current.Load(), command)
	if errors.Is(err, state.ErrVersion) {
		return Result{Err: m.fail(fmt.Errorf("read entry %d of the Raft log: %w", index, err))}
	}
	if err != nil {
		m.logger.Debug("command was refused", "index", index, "error", err)
		return Result{Err: err}
	}
	m.current.Store(next)
	m.applied.Store(index)
	if !bytes.HasPrefix(command, archiveReport) {
		m.changed.Notify()
	} else if !m.reportPending.Swap(true) {
		time.AfterFunc(reportDelay, func() {
			m.reportPending.Store(false)
			m.changed.Notify()
		})
	}
	return Result{epoch: epoch, index: index}
}

// Snapshot implements [consensus.Machine].
func (m *Machine) Snapshot() ([]byte, error) {
	if err := m.Failure(); err != nil {
		return nil, err
	}
	return m.current.Load().Encode()
}

// Restore implements [consensus.Machine].
func (m *Machine) Restore(snapshot []byte) error {
	if err := m.Failure(); err != nil {
		return err
	}
	s, err := state.Decode(snapshot)
	if errors.Is(err, state.ErrVersion) {
		return m.fail(fmt.Errorf("read cluster state snapshot: %w", err))
	}
	if err != nil {
		return err
	}
	m.current.Store(s)
	m.changed.Notify()
	return nil
}

// fail stops the Raft state machine permanently, and returns an error that wraps both the given cause and
// ErrUpgrade.
func (m *Machine) fail(why error) error {
	err := fmt.Errorf("%w; %w", why, ErrUpgrade)
	m.failed.Store(&err)
	if m.onFailure != nil {
		m.onFailure(err)
	}
	return err
}

// State returns the current state.
func (m *Machine) State() *state.State { return m.current.Load() }

// Failure returns the error that stopped the Raft state machine, or nil.
func (m *Machine) Failure() error {
	if err := m.failed.Load(); err != nil {
		return *err
	}
	return nil
}
