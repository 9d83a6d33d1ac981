package onprimary

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// idleHeartbeat is the interval between steps, unless a worker runs.
	idleHeartbeat = time.Second
	// idleSilence is [api.CommandStep.Silence] for those steps.
	idleSilence = 5 * time.Second
	// soleSilence is [api.CommandStep.Silence] for the worker of a sole voter. That node has no successor, so a stall is no reason to
	// kill a job.
	soleSilence = 30 * time.Second
	// promotionWait is how long a command other than a worker waits for a promotion that is under way.
	promotionWait = 5 * time.Second
)

// Role is a snapshot of the node's role.
type Role struct {
	Epoch     uint64 // the epoch in which this node is the writable primary under a valid lease, or 0
	Promoting bool   // this node is about to become the writable primary
	Reason    string // why Epoch is 0
	SoleVoter bool

	Lease, Renewal time.Duration // the lease's duration and renewal interval
}

// Config connects a [Registry] to its node.
type Config struct {
	Role func() Role
	// Restoring reports whether the primary is restoring a missing database, which a command would create anew.
	Restoring func() bool
	// Changed returns a channel that is closed at the next change in the cluster. Without one, a change of Role takes effect
	// at the next heartbeat.
	Changed func() <-chan struct{}
	// TermOver returns a channel that is closed once this node's term of the given epoch has ended.
	TermOver func(epoch uint64) <-chan struct{}
	// OnCommand, unless it is nil, is called before an admitted command other than a worker starts.
	OnCommand   func(context.Context)
	StopTimeout time.Duration // --exec-stop-timeout
	Logger      *slog.Logger
}

// Command describes a running command.
type Command struct {
	api.CommandRequest
	Since time.Time
}

// command is a client that has been told to run its command.
type command struct {
	Command
	epoch  uint64
	killAt time.Time // for a worker, set once it must stop; guarded by Registry.mu
}

// Registry admits commands, and lets a handover wait for them. It is safe for concurrent use.
type Registry struct {
	config  Config
	changed notify.Notifier // notified when a field below changes

	mu      sync.Mutex
	running []*command // oldest first
	halted  uint64     // the epoch that this node is handing over, or 0
	closed  bool       // the node is stopping
	// staysWritable means that the node stops without making its databases read-only.
	staysWritable bool
	released      bool // see [Registry.Release]
}

// New returns a registry without commands.
func New(config Config) *Registry { return &Registry{config: config} }

// Serve sends one client its steps. It returns when ctx is done, when send fails, after Refuse, or when a worker's term
// has ended.
func (r *Registry) Serve(ctx context.Context, req api.CommandRequest, send func(api.CommandStep) error) error {
	began := time.Now()
	for {
		cluster, own := r.config.Changed(), r.changed.Next()
		role := r.config.Role()
		c, reason := r.admit(req, role)
		if c != nil {
			defer r.update(func() { r.running = slices.DeleteFunc(r.running, func(o *command) bool { return o == c }) })
			if !req.Worker && r.config.OnCommand != nil {
				r.config.OnCommand(ctx)
			}
			return r.attend(ctx, c, send)
		}
		awaitsPromotion := role.Promoting && time.Since(began) < promotionWait
		if !req.Worker && !awaitsPromotion {
			return send(api.CommandStep{Kind: api.CommandRefuse, Reason: reason, NoOtherHost: role.excludesOthers()})
		}
		if err := send(api.CommandStep{Kind: api.CommandWait, Reason: reason, Silence: idleSilence}); err != nil {
			return err
		}
		select {
		case <-cluster:
		case <-own:
		case <-time.After(role.recheckInterval()):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// excludesOthers reports whether no other host can be running commands now.
func (r Role) excludesOthers() bool { return r.Epoch != 0 || r.Promoting || r.SoleVoter }

// recheckInterval returns how long a waiting client's request sleeps. The cluster does not signal every step of a promotion.
func (r Role) recheckInterval() time.Duration {
	if r.Promoting {
		return idleHeartbeat / 20
	}
	return idleHeartbeat
}

// admit registers a command, or returns why it must not start. One lock covers the check and the registration, so a handover
// either waits for a command or prevents it.
func (r *Registry) admit(req api.CommandRequest, role Role) (_ *command, reason string) {
	if role.Epoch == 0 {
		return nil, role.Reason
	}
	if r.config.Restoring() {
		return nil, "this node is restoring a database from the archive"
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.staysWritable && role.SoleVoter && !req.Worker: // the stop does not affect the command
	case r.closed:
		return nil, "this node is stopping"
	case r.halted == role.Epoch:
		return nil, "this node is handing the primary role over"
	}
	c := &command{Command: Command{CommandRequest: req, Since: time.Now()}, epoch: role.Epoch}
	r.running = append(r.running, c)
	return c, ""
}

// attend sends the steps of an admitted command.
func (r *Registry) attend(ctx context.Context, c *command, send func(api.CommandStep) error) error {
	over := r.config.TermOver(c.epoch)
	step := api.CommandStep{Kind: api.CommandRun, Silence: idleSilence, Grace: r.config.StopTimeout}
	for {
		own, role, interval := r.changed.Next(), r.config.Role(), idleHeartbeat
		if c.Worker {
			step, interval = r.workerStep(c, role), role.Renewal
		}
		// A worker's heartbeat vouches for the lease.
		if !c.Worker || role.Epoch == c.epoch {
			if err := send(step); err != nil {
				return err
			}
		}
		select {
		case <-over:
			if c.Worker {
				return nil
			}
			over, step = nil, api.CommandStep{Kind: api.CommandDeposed, Silence: idleSilence}
		case <-own:
		case <-time.After(interval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (r *Registry) workerStep(c *command, role Role) api.CommandStep {
	r.mu.Lock()
	defer r.mu.Unlock()
	step := api.CommandStep{Kind: api.CommandRun, Silence: role.Lease, Grace: r.config.StopTimeout}
	if role.SoleVoter {
		step.Silence = soleSilence
	}
	if !c.killAt.IsZero() {
		step.Kind, step.Grace = api.CommandStop, time.Until(c.killAt)
	}
	return step
}

func (r *Registry) update(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
	r.changed.Notify()
}

// Running returns the running commands, oldest first.
func (r *Registry) Running() (all []Command) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.running {
		all = append(all, c.Command)
	}
	return all
}
