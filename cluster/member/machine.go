package member

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream/notify"
)

// Machine keeps the replicated state. Raft calls Apply and Restore one at a time;
// current may be read at any time.
type Machine struct {
	current atomic.Pointer[state.State]
	changed *notify.Notifier
	logger  *slog.Logger
	// failed is why the state is not what it should be, once it is not; set once.
	// Nothing is applied then, and above all no snapshot is made: what could not be
	// read stays in the log, for a program that can.
	failed    atomic.Pointer[error]
	onFailure func(error) // called once, if not nil
}

var _ consensus.Machine = (*Machine)(nil)

// Result is what Apply answers.
type Result struct {
	epoch uint64 // the counter after it: of a candidacy, its epoch
	Err   error  // why the command was refused
}

// NewMachine returns one with an empty state, which notifies changed.
func NewMachine(changed *notify.Notifier, logger *slog.Logger) *Machine {
	m := &Machine{changed: changed, logger: logger}
	m.current.Store(state.New())
	return m
}

// Apply implements [consensus.Machine]. Its result is an applied.
func (m *Machine) Apply(index uint64, command []byte) any {
	if err := m.Failure(); err != nil {
		return Result{Err: err}
	}
	next, epoch, err := state.Apply(m.current.Load(), command)
	if errors.Is(err, state.ErrVersion) {
		return Result{Err: m.fail(fmt.Errorf("read entry %d of the cluster's log: %w", index, err))}
	}
	if err != nil {
		m.logger.Debug("command was refused", "index", index, "error", err)
		return Result{Err: err}
	}
	m.current.Store(next)
	m.changed.Notify()
	return Result{epoch: epoch}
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
		return m.fail(fmt.Errorf("read snapshot of the cluster's state: %w", err))
	}
	if err != nil {
		return err
	}
	m.current.Store(s)
	m.changed.Notify()
	return nil
}

// fail lets the machine stand still for good.
func (m *Machine) fail(why error) error {
	err := fmt.Errorf("%w; %w", why, ErrUpgrade)
	m.failed.Store(&err)
	if m.onFailure != nil {
		m.onFailure(err)
	}
	return err
}

// State returns the state as it is now.
func (m *Machine) State() *state.State { return m.current.Load() }

// Failure returns why the machine stands still; nil: it does not.
func (m *Machine) Failure() error {
	if err := m.failed.Load(); err != nil {
		return *err
	}
	return nil
}
