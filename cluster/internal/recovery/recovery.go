package recovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Recovery gives access to the membership state of a stopped node, so that it can continue alone after the
// cluster has permanently lost its quorum. It is not safe for concurrent use.
type Recovery struct {
	dataDir  string
	logger   *slog.Logger
	lock     *identity.Lock
	identity *identity.Identity
	promised uint64
	state    *state.State
	members  []consensus.Member
	mux      *mux.Mux
	client   *rpc.Client
}

// Open locks a member's data directory and reads its membership state, without changing that state. If a
// running node holds the lock, the error names that process.
func Open(ctx context.Context, dataDir string, logger *slog.Logger) (_ *Recovery, err error) {
	if _, err := os.Stat(filepath.Join(dataDir, "identity.json")); err != nil {
		return nil, fmt.Errorf("not an lsnode data directory: %w", err)
	}
	r := &Recovery{dataDir: dataDir, logger: logger}
	if r.lock, err = identity.Acquire(dataDir, "lsnode recover"); err != nil {
		return nil, fmt.Errorf("the node must be stopped first: %w", err)
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("open data directory: %w", errors.Join(err, r.Close()))
		}
	}()
	if r.identity, err = identity.Load(dataDir); err != nil {
		return nil, err
	}
	if r.identity.Witness() {
		return nil, errors.New("the node is a witness and has no databases; run lsnode recover on a node that has them")
	}
	if r.identity.Cluster() == "" {
		return nil, errors.New("the node is not a member of a cluster yet")
	}
	voter, err := leasing.OpenVoter(dataDir, member.TimingLAN().Timing)
	if err != nil {
		return nil, err
	}
	r.promised = voter.Promised()
	m := member.NewMachine(new(notify.Notifier), logger)
	if r.members, err = consensus.Read(filepath.Join(dataDir, "raft"), m, logger); err != nil {
		return nil, err
	}
	if err := m.Failure(); err != nil {
		return nil, err
	}
	r.state = m.State()
	if _, ok := r.state.Nodes[r.Self()]; !ok {
		return nil, fmt.Errorf("%w: this node has not received the cluster state yet", member.ErrUnknownNode)
	}
	return r, r.connect(ctx)
}

// connect sets up an RPC client for calling the other members.
func (r *Recovery) connect(ctx context.Context) error {
	token, err := secure.LoadToken(filepath.Join(r.dataDir, secure.TokenFile))
	if err != nil {
		return err
	}
	held, err := secure.LoadHeld(r.dataDir)
	if err != nil {
		return err
	}
	keys, err := secure.NewKeyring(r.Self(), token, held.Accept...)
	if err != nil {
		return err
	}
	if r.mux, err = mux.Listen(ctx, mux.Config{Listen: "127.0.0.1:0", Keyring: keys, Logger: r.logger}); err != nil {
		return err
	}
	r.client = rpc.NewMuxClient(r.mux)
	return nil
}

// Self returns this node's ID.
func (r *Recovery) Self() string { return r.identity.Node() }

// State returns this node's copy of the replicated state.
func (r *Recovery) State() *state.State { return r.state }

// Voters returns the IDs of the voters as far as this node knows.
func (r *Recovery) Voters() []string { return member.VotersBut(r.members, "") }

// By voting in an election, a node promises to reject lower epochs. The Promised method returns the epoch of
// this node's last such promise or the replicated state's current epoch, whichever is higher.
func (r *Recovery) Promised() uint64 { return max(r.promised, r.state.Epoch) }

// CallParts makes an RPC to another member. If the response is streamed, the callback receives each part as it
// arrives.
func (r *Recovery) CallParts(ctx context.Context, node, method string, in any, part func([]byte), out any) error {
	n, ok := r.state.Nodes[node]
	if !ok {
		return fmt.Errorf("call %s of node %s: %w", method, node, member.ErrUnknownNode)
	}
	return member.DecodeError(r.client.CallParts(ctx, member.At(n), method, in, part, out))
}

// GoOnAlone rewrites the Raft state on disk so that this node restarts as the cluster's only member. All future
// epochs will be higher than the argument.
//
// The change is durable on return, and the call can be repeated after a crash.
func (r *Recovery) GoOnAlone(floor uint64) error {
	missed, err := LoadMissed(r.dataDir)
	if err != nil {
		return err
	}
	next, err := r.state.Recover(r.Self(), max(floor, r.Promised(), missed.Epoch))
	if err != nil {
		return err
	}
	next.RecoveredAt = state.Wall(time.Now())
	self := consensus.Member{ID: r.Self(), Address: next.Nodes[r.Self()].Address, Voter: true}
	return consensus.Recover(filepath.Join(r.dataDir, "raft"), self,
		&recoveredMachine{Machine: member.NewMachine(new(notify.Notifier), r.logger), next: next}, r.logger)
}

// Close closes the connections and unlocks the data directory.
func (r *Recovery) Close() error {
	var errs []error
	if r.client != nil {
		errs = append(errs, r.client.Close())
	}
	if r.mux != nil {
		errs = append(errs, r.mux.Close())
	}
	return errors.Join(append(errs, r.lock.Release())...)
}

// recoveredMachine is a Raft state machine whose Snapshot method always returns the prepared post-recovery
// state. The log entries that it applies do not affect the snapshot.
type recoveredMachine struct {
	*member.Machine
	next *state.State
}

// Snapshot implements [consensus.Machine].
func (r *recoveredMachine) Snapshot() ([]byte, error) { return r.next.Encode() }
