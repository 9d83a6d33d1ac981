package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type drillCmd struct {
	localFlags
	jsonFlag
	Kill       bool          `help:"Kill lsnode on the primary to simulate a crash. You or its supervisor must restart it." xor:"kind"`
	Switchover bool          `help:"Hand the primary role over to another node." xor:"kind"`
	To         string        `help:"With --switchover, the node to promote. Default: the best candidate." placeholder:"NODE"`
	Yes        bool          `help:"Do not ask for confirmation."`
	Timeout    time.Duration `help:"How long to wait." default:"60s"`
}

// Help returns the detailed help text of the command.
func (drillCmd) Help() string {
	return `The drill affects the running cluster. It reports each step, as "lsnode history" does. It fails if the new primary's application does not become ready. That check needs --exec with --proxy or --exec-health.`
}

const (
	// drillPollInterval is how often "lsnode drill" checks whether the failover that it triggered has finished.
	drillPollInterval = 50 * time.Millisecond
	// firstCommitTimeout is how long to wait for the new primary's first commit. An idle application may never
	// commit.
	firstCommitTimeout = 3 * time.Second
)

// Run implements "lsnode drill".
func (c *drillCmd) Run(a *app) error {
	if !c.Kill && !c.Switchover {
		return usagef("drill: pass --switchover or --kill")
	}
	if c.Kill && c.To != "" {
		return usagef("drill: --to requires --switchover; after a kill, the cluster elects the primary")
	}
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	before, err := requestValue(a, &c.localFlags, 5*time.Second, client.Status)
	if err != nil {
		return fmt.Errorf("drill: %w", err)
	}
	if before.Primary == "" {
		return fmt.Errorf("drill: %w", api.ErrNoPrimary)
	}
	if c.targetIsPrimary(before) {
		return fmt.Errorf("drill: %s is already the primary; pass another node to --to", printable(before.Primary))
	}
	watchers := c.watchers(a.ctx, client, before)
	if len(watchers) == 0 {
		return fmt.Errorf("drill: cannot observe the failover from %s because no other node's HTTP API is reachable; "+
			"run this on a follower",
			before.Primary)
	}
	if !c.Yes {
		if err := a.confirm(c.question(before)); err != nil {
			return fmt.Errorf("drill: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(a.ctx, c.Timeout)
	defer cancel()
	var term drillTerm
	failure := c.trigger(ctx, a, client, before)
	if failure == nil {
		term, failure = awaitFailover(ctx, watchers, before.Epoch)
	} else if c.Switchover { // it also fails if the role has moved, but the application has not started
		history, _ := requestValue(a, &c.localFlags, time.Second, client.History) // without it, only the failure is reported
		term = firstOpenedTerm(history, before.Epoch)
	}
	if failure = a.mayContinue(failure); term.Epoch == 0 {
		return fmt.Errorf("drill: %w", failure)
	}
	if c.JSON {
		err = a.printJSON(term.Failover)
	} else {
		var b strings.Builder
		writeFailover(&b, term.Failover)
		_, err = fmt.Fprint(a.out, b.String())
	}
	if err != nil {
		return err
	}
	if err := cmp.Or(term.check(), failure); err != nil {
		return fmt.Errorf("drill: %w", err)
	}
	if term.successor != "" {
		fmt.Fprintf(a.err, "The application on %[1]s became ready, but that term has already ended, and %[2]s is primary now. "+
			"Read the log on %[1]s.\n", printable(term.Primary), printable(term.successor))
	}
	if term.Application == "" {
		fmt.Fprintf(a.err, "The application on %s was not checked, because that needs --exec with --proxy or --exec-health. "+
			"Try a write through the application.\n", printable(term.Primary))
	}
	return nil
}

// targetIsPrimary reports whether --to is the primary's name or ID. Such a switchover succeeds without starting a term.
func (c *drillCmd) targetIsPrimary(st api.Status) bool {
	hasPrimaryID := slices.ContainsFunc(st.Nodes, func(n api.Node) bool { return n.Name == st.Primary && n.ID == c.To })
	return c.To != "" && (c.To == st.Primary || hasPrimaryID)
}

// drillTerm is the term that a drill judges: the first one that became writable after the drill began. A later term
// may only be the cluster's recovery from the failure of this one.
type drillTerm struct {
	api.Failover
	successor string // the latest primary, if this term has ended
}

// firstOpenedTerm returns the first term after the given epoch that became writable. Its Epoch is 0 if there is none.
func firstOpenedTerm(h api.History, epoch uint64) (term drillTerm) {
	for _, f := range h.Failovers {
		if term.Epoch != 0 {
			term.successor = f.Primary
		} else if _, opened := f.Find("opened"); opened && f.Epoch > epoch {
			term.Failover = f
		}
	}
	return term
}

// check returns an error if the term's application is still awaited, or if the term ended without a ready application.
func (t drillTerm) check() error {
	awaited, unchecked := t.Application == "awaited", t.Application == ""
	host := printable(t.Primary)
	switch {
	case t.successor != "" && (awaited || unchecked):
		return fmt.Errorf("the term of %s ended before its application was known to be ready, and %s is primary now; "+
			"read the log on %s", host, printable(t.successor), host)
	case awaited:
		return fmt.Errorf("the application on %s has not become ready; check lsnode status there, or raise --timeout. "+
			"That host is still primary, so run lsnode switchover if the site is down", host)
	}
	return nil
}

func (c *drillCmd) question(st api.Status) string {
	if c.Switchover {
		return fmt.Sprintf("Hand over from %s? Writes are briefly interrupted. No commit is lost.", st.Primary)
	}
	return fmt.Sprintf("Kill lsnode on %s? Writes fail for a second or two, until another node is primary. "+
		"Commits that %s has not yet replicated are quarantined. You or a supervisor must restart lsnode there.", st.Primary,
		st.Primary)
}

// trigger requests the switchover, or the kill of the primary's lsnode process.
func (c *drillCmd) trigger(ctx context.Context, a *app, client *api.Client, before api.Status) error {
	if c.Switchover {
		return a.request(&c.localFlags, c.Timeout, func(ctx context.Context) error {
			_, err := client.Switchover(ctx, c.To, c.Timeout)
			return err
		})
	}
	_, err := client.Drill(ctx, c.Timeout)
	if _, answered := errors.AsType[*api.Error](err); !answered && before.Node == before.Primary {
		return nil // The request went to the primary itself, which may have been killed before it could respond.
	}
	return err
}

// The watchers method returns API clients for the nodes from which "lsnode drill" observes a test failover. The
// list includes the client passed in, unless the drill is about to kill that client's node. It also includes
// every other reachable node except the primary.
func (c *drillCmd) watchers(ctx context.Context, local *api.Client, st api.Status) (all []*api.Client) {
	if !c.Kill || st.Node != st.Primary {
		all = append(all, local)
	}
	for _, n := range st.Nodes {
		if n.HTTP == "" || n.Name == st.Node || n.Name == st.Primary || !n.Alive {
			continue
		}
		probeCtx, cancel := context.WithTimeout(ctx, time.Second)
		if other, _, err := c.connectPeer(probeCtx, st.Cluster, n); err == nil {
			all = append(all, other)
		}
		cancel()
	}
	return all
}

// awaitFailover polls the given nodes until a new primary accepts writes in an epoch later than the given one.
// It returns the first such term. Unless that term ends, awaitFailover waits for its application, and then up to
// firstCommitTimeout for its first commit.
func awaitFailover(ctx context.Context, watchers []*api.Client, epoch uint64) (drillTerm, error) {
	var (
		found  drillTerm
		opened time.Time
		last   error
	)
	for {
		for _, c := range watchers {
			h, err := c.History(ctx)
			if err != nil {
				last = err
				continue
			}
			if term := firstOpenedTerm(h, epoch); term.Epoch != 0 {
				found = term
			}
			break
		}
		if found.successor != "" {
			return found, nil
		}
		ready := found.Epoch != 0 && found.Application != "awaited"
		if ready && opened.IsZero() {
			opened = time.Now()
		}
		if _, wrote := found.Find("wrote"); ready && (wrote || time.Since(opened) > firstCommitTimeout) {
			return found, nil
		}
		select {
		case <-ctx.Done():
			if found.Epoch != 0 {
				return found, nil
			}
			return found, errors.Join(fmt.Errorf("wait for a new writable primary: %w", ctx.Err()), last)
		case <-time.After(drillPollInterval):
		}
	}
}
