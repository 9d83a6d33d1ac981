// Package rollout restarts the application across a cluster, one host at a time, for "lsnode restart-app".
//
//	lock on the primary ─▶ check all hosts ─▶ restart the primary's host ─▶ restart the others, by name
//
// The node that received the request runs the rollout. The primary's host goes first, because migrations run
// there. A rollout belongs to one epoch: it stops if the primary changes, since the order is then wrong.
//
// A [Lock] in the primary's memory keeps rollouts from overlapping. It expires unless it is renewed, so a
// rollout whose node dies leaves nothing behind. No progress is stored, so an incomplete rollout cannot be
// resumed, only run again.
//
// A restart of one named host has no order to protect, so it takes no lock and survives a change of primary. Deploy
// tools start such restarts on all hosts at once, and a follower that waits for a migration must not keep the primary
// from running it. Each host still runs one restart at a time.
//
// A rollout can name a [Commit], such as a rollback. Each host then restarts only once its replica shows that commit.
package rollout

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// callTimeout limits the short requests to other nodes during "lsnode restart-app". It does not apply to
	// the request that performs a restart.
	callTimeout = 10 * time.Second
	// stopAllowance is added to a host's restart timeout when waiting for that host's response. The host thus
	// times out first, and its more specific error reaches the user.
	stopAllowance = 15 * time.Second
	// renewInterval is how often a rollout renews its lock.
	renewInterval = time.Second
	// waitingInterval is how often a rollout queries why a host's restart has not ended.
	waitingInterval = 2 * time.Second
	// electionTimeout is how long a restart of one host waits for a primary, and electionInterval is how often it checks.
	electionTimeout  = 10 * time.Second
	electionInterval = 100 * time.Millisecond
)

// ErrStarting is returned by a [Cluster] for a node that serves no restart requests yet.
var ErrStarting = errors.New("lsnode is still starting there; retry")

// KeptError is the error of a deploy whose result has [Result].Kept.
type KeptError struct{ Err error }

// Error implements the error interface.
func (e KeptError) Error() string { return e.Err.Error() }

// Host is a member of the cluster.
type Host struct {
	ID, Name string
	Alive    bool
	Witness  bool
	// Ephemeral hosts come last. One that is down, refuses or vanishes is skipped. If the application fails on
	// one, the rollout still stops, because the release may be broken.
	Ephemeral bool
}

// Restart asks one host to restart its application.
type Restart struct {
	// Epoch is the epoch in which "lsnode restart-app" began. The host that receives this request waits for its
	// restarted application to become healthy. It gives up if a higher epoch shows that the primary has
	// changed, unless OneHost is set.
	Epoch   uint64        `json:"epoch"`
	Timeout time.Duration `json:"timeout"`
	// OneHost means that the user has named this host.
	OneHost bool `json:"oneHost,omitempty"`
	// AfterFailure is the field of [api.RestartApp].
	AfterFailure bool `json:"afterFailure,omitempty"`
	// PrimaryCalls holds the primary's [Result].Calls, if this rollout has restarted the primary's application.
	PrimaryCalls []once.Call `json:"primaryCalls,omitempty"`
}

// Result is the outcome of a [Restart]. If Skipped and Error are empty, the application is healthy.
type Result struct {
	Skipped string `json:"skipped,omitempty"` // why there was no process to restart
	Error   string `json:"error,omitempty"`
	// the application's last output, if it was restarted and did not become healthy
	Output string        `json:"output,omitempty"`
	Took   time.Duration `json:"took,omitempty"`
	// Warning is set if the health check has passed without evidence that the application works, or if the migration
	// of an earlier release has failed.
	Warning string `json:"warning,omitempty"`
	// Kept is set with Error if the new release has failed beside the previous one, so that the node's settings are unchanged.
	Kept bool `json:"kept,omitempty"`
	// Stopping means that the node was shutting down, so an error says nothing about the application.
	Stopping bool `json:"stopping,omitempty"`
	// Calls holds the restarted application's "lsnode once" calls that identify their release by a checksum.
	Calls []once.Call `json:"calls,omitempty"`
}

// Cluster gives a rollout access to the nodes, which are identified by ID. It must be safe for concurrent
// use.
type Cluster interface {
	Hosts() []Host
	// Primary returns the primary and its epoch. The ID is empty if there is no primary.
	Primary() (id string, epoch uint64)
	// Lock passes req to the [Lock] of the given node. It fails unless that node is primary in req.Epoch.
	Lock(ctx context.Context, node string, req LockRequest) error
	// Check prepares for a rolling restart by asking whether a node runs an application (--exec). It returns an
	// error if the node could not restart its application now.
	Check(ctx context.Context, node string) (hasApplication bool, err error)
	// AwaitCommit blocks until a process that the node restarts would read the commit.
	AwaitCommit(ctx context.Context, node string, commit Commit) error
	// Restart blocks until the node has restarted its application, or has failed to.
	Restart(ctx context.Context, node string, req Restart) (Result, error)
	// Waiting returns why the node's application waits in "lsnode once", or "" if it is not known to wait.
	Waiting(ctx context.Context, node string) string
}

// rollout is the state of one call to Run.
type rollout struct {
	cluster Cluster
	primary Host
	lock    LockRequest
	report  func(api.RestartStep)
	oneHost bool // the user has named a host
	skipped bool // an ephemeral host was skipped, which may have had an application

	primaryCalls []once.Call // see [Restart]

	commit   Commit // zero unless the request names one
	outdated []Host // the live hosts that were left out although the request names a commit
}

// Run restarts the application on the selected nodes, one at a time, and returns the final outcome. The self
// parameter is the name of this node, which coordinates the restart. See [httpapi.Backend.RestartApp].
func Run(ctx context.Context, c Cluster, self string, req api.RestartApp, report func(api.RestartStep)) api.RestartStep {
	if req.Node != "" {
		awaitPrimary(ctx, c)
	}
	hosts := c.Hosts()
	primary, epoch := c.Primary()
	at := slices.IndexFunc(hosts, func(h Host) bool { return h.ID == primary })
	if at < 0 {
		return failure("the cluster has no primary, so nothing was restarted; see lsnode status")
	}
	r := &rollout{cluster: c, primary: hosts[at], report: report, oneHost: req.Node != "",
		lock: LockRequest{Owner: rand.Text(), Node: self, Epoch: epoch}}
	if req.Database != "" {
		r.commit = Commit{Database: req.Database, Bookmark: req.Bookmark, Timeout: min(req.Timeout, commitTimeout)}
	}
	hosts, err := selectHosts(hosts, primary, req.Node)
	if err != nil {
		return failure("%v", err)
	}
	if !r.oneHost {
		if err := r.sendLock(ctx, r.lock); err != nil {
			return failure("%v; nothing was restarted", err)
		}
		defer r.holdLock(ctx)()
	}
	targets, down, err := r.check(ctx, hosts)
	if err != nil {
		return failure("%v; nothing was restarted", err)
	}
	for i, h := range targets {
		lag := r.awaitCommit(ctx, h)
		if err := r.mayContinue(ctx); err != nil {
			return failure("%v%s", err, notRestarted(slices.Concat(r.outdated, targets[i:], down)))
		}
		switch {
		case lag != nil && h.ID == primary: // the other hosts would wait for its migrations
			return failure("%s: %v; nothing was restarted, so run lsnode restart-app", h.Name, lag)
		case lag != nil:
			r.skipOutdated(h, lag)
			continue
		}
		if result := r.restart(ctx, h, req); result.Error != "" {
			end := failure("%s: %s%s", h.Name, result.Error, notRestarted(slices.Concat(r.outdated, targets[i+1:], down)))
			end.Node, end.Output, end.Kept = h.Name, result.Output, result.Kept
			return end
		}
	}
	switch {
	case len(r.outdated) > 0:
		return failure("not restarted: %s; run lsnode restart-app --node NAME for each such node when lsnode status shows that it has caught up",
			names(slices.Concat(r.outdated, down)))
	case len(down) > 0:
		return failure("cannot reach %s; run lsnode restart-app --node NAME for each such node when it is back", names(down))
	case len(targets) == 0 && req.Node != "":
		return failure("%s runs no application: it was started without --exec", hosts[0].Name)
	case len(targets) == 0 && !r.skipped:
		return failure("no node runs an application: all were started without --exec")
	}
	return api.RestartStep{Step: api.RestartDone}
}

// awaitPrimary waits up to electionTimeout for a primary, because another host's deploy may have caused a switchover.
func awaitPrimary(ctx context.Context, c Cluster) {
	ctx, cancel := context.WithTimeout(ctx, electionTimeout)
	defer cancel()
	for {
		if primary, _ := c.Primary(); primary != "" || !backoff.Sleep(ctx, electionInterval) {
			return
		}
	}
}

// selectHosts returns the hosts to restart: the primary first, then the others sorted by name, ephemeral
// replicas last. If the last argument is not empty, it returns just the host with that name or ID.
func selectHosts(all []Host, primary, only string) ([]Host, error) {
	if only != "" {
		at := slices.IndexFunc(all, func(h Host) bool { return h.Name == only || h.ID == only })
		if at < 0 {
			return nil, fmt.Errorf("no node is named %q: the cluster has %s", only, names(all))
		}
		host := all[at]
		host.Ephemeral = false // a host that was asked for by name is never skipped
		return []Host{host}, nil
	}
	rank := func(h Host) int {
		if h.ID == primary {
			return 0
		}
		if h.Ephemeral {
			return 2
		}
		return 1
	}
	return slices.SortedFunc(slices.Values(all), func(a, b Host) int {
		return cmp.Or(rank(a)-rank(b), strings.Compare(a.Name, b.Name))
	}), nil
}

// The check method finds the hosts that have an application to restart, and the hosts that are down. It skips
// witnesses, which only vote. It fails if a live host cannot be queried or cannot restart its application now.
// After a [Commit], only the primary fails it.
func (r *rollout) check(ctx context.Context, hosts []Host) (targets, down []Host, err error) {
	for _, h := range hosts {
		if h.Witness {
			continue
		}
		if !h.Alive && h.Ephemeral {
			r.skipEphemeral(h, "it is down")
			continue
		}
		if !h.Alive {
			down = append(down, h)
			continue
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		has, err := r.cluster.Check(call, h.ID)
		cancel()
		switch {
		case err != nil && h.Ephemeral:
			r.skipEphemeral(h, err.Error())
			if r.awaitsCommit() { // its application may keep serving the rows from before that commit
				r.outdated = append(r.outdated, h)
			}
		case err != nil && r.awaitsCommit() && h.ID != r.primary.ID:
			r.skipOutdated(h, err)
		case err != nil:
			return nil, nil, fmt.Errorf("%s: %w", h.Name, err)
		case has:
			targets = append(targets, h)
		default:
			r.report(api.RestartStep{Step: api.RestartSkipped, Node: h.Name, Text: "it has no --exec"})
		}
	}
	return targets, down, nil
}

// mayContinue returns an error if a rolling restart must not proceed to the next host, because ctx is done or
// the primary has changed. It also renews the lock that keeps two rolling restarts from overlapping, and fails
// if it cannot. For a restart of one host, only ctx counts.
func (r *rollout) mayContinue(ctx context.Context) error {
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if r.oneHost {
		return nil
	}
	if _, epoch := r.cluster.Primary(); epoch != r.lock.Epoch {
		return ErrPrimaryChanged
	}
	return r.sendLock(ctx, r.lock)
}

// restart restarts the application on one host. It sends progress messages to the user, but a failure is only
// returned in the result.
//
// It ignores cancellation of ctx. Returning early would let a second rolling restart begin while this host is
// still restarting.
func (r *rollout) restart(ctx context.Context, h Host, asked api.RestartApp) Result {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), asked.Timeout+stopAllowance)
	defer cancel()
	r.report(api.RestartStep{Step: api.RestartBegun, Node: h.Name})
	stopReports := background.Run(func(ctx context.Context) { r.reportWaiting(ctx, h) })
	req := Restart{Epoch: r.lock.Epoch, Timeout: asked.Timeout, OneHost: r.oneHost, AfterFailure: asked.AfterFailure, PrimaryCalls: r.primaryCalls}
	result, err := r.cluster.Restart(ctx, h.ID, req)
	stopReports()
	if h.ID == r.primary.ID {
		r.primaryCalls = result.Calls
	}
	switch {
	case h.Ephemeral && err != nil:
		r.skipEphemeral(h, err.Error())
		return Result{}
	case h.Ephemeral && result.Stopping:
		r.skipEphemeral(h, "it is stopping")
		return Result{}
	case err != nil:
		result.Error = fmt.Sprintf("the outcome is unknown: %v; see lsnode status there", err)
	case result.Error != "":
	case result.Skipped != "":
		r.report(api.RestartStep{Step: api.RestartSkipped, Node: h.Name, Text: result.Skipped})
	default:
		r.report(api.RestartStep{Step: api.RestartHealthy, Node: h.Name, Seconds: result.Took.Seconds(), Text: result.Warning})
	}
	return result
}

// reportWaiting reports each new reason for which a host's application waits, until ctx is done. It repeats the host's
// first step, because older clients take any unknown step for a success.
func (r *rollout) reportWaiting(ctx context.Context, h Host) {
	for last := ""; backoff.Sleep(ctx, waitingInterval); {
		if why := r.cluster.Waiting(ctx, h.ID); why != "" && why != last {
			last = why
			r.report(api.RestartStep{Step: api.RestartBegun, Node: h.Name, Text: why})
		}
	}
}

func (r *rollout) skipEphemeral(h Host, why string) {
	r.skipped = true
	r.report(api.RestartStep{Step: api.RestartSkipped, Node: h.Name, Text: "ephemeral replica: " + why})
}

func (r *rollout) sendLock(ctx context.Context, req LockRequest) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := r.cluster.Lock(ctx, r.primary.ID, req); err != nil {
		return fmt.Errorf("primary %s: %w", r.primary.Name, err)
	}
	return nil
}

// holdLock renews the lock in the background until release is called, even after ctx is done.
func (r *rollout) holdLock(ctx context.Context) (release func()) {
	ctx = context.WithoutCancel(ctx)
	stopRenewals := background.Run(func(held context.Context) {
		for backoff.Sleep(held, renewInterval) {
			// Ignore a failed renewal. The lock is renewed again before the next host is restarted, and a
			// failure there stops the rolling restart.
			_ = r.sendLock(ctx, r.lock)
		}
	})
	return func() {
		stopRenewals()
		req := r.lock
		req.Release = true
		_ = r.sendLock(ctx, req) // the lock expires if this fails
	}
}

func failure(format string, args ...any) api.RestartStep {
	return api.RestartStep{Step: api.RestartFailed, Text: fmt.Sprintf(format, args...)}
}

// notRestarted returns a suffix for an error message that names the remaining hosts, if any.
func notRestarted(hosts []Host) string {
	if len(hosts) == 0 {
		return ""
	}
	return "; not restarted: " + names(hosts)
}

func names(hosts []Host) string {
	var all []string
	for _, h := range hosts {
		all = append(all, h.Name)
	}
	return strings.Join(all, ", ")
}
