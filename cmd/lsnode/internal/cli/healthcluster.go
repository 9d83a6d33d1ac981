package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// restartGrace is how long "lsnode health --cluster" waits for the end of problems that a planned restart or
	// switchover also causes. It checks again every recheckInterval.
	restartGrace    = 30 * time.Second
	recheckInterval = time.Second
	// healthTimeout and statusTimeout are how long the other nodes have to report their problems.
	healthTimeout = 5 * time.Second
	statusTimeout = time.Second
)

// checkCluster implements "lsnode health --cluster".
func (c *healthCmd) checkCluster(a *app, client *api.Client) error {
	announced := !isTerminal(a.err) // cron would mail the message
	problems := lastingProblems(a.ctx, func() (api.Status, error) {
		return requestValue(a, &c.localFlags, healthTimeout, func(ctx context.Context) (api.Status, error) {
			return client.ClusterStatus(ctx, healthTimeout)
		})
	}, func(first api.Finding) {
		if !announced {
			a.messagef("%s; waiting up to %s in case of a restart or switchover\n", first.Message, restartGrace)
		}
		announced = true
	})
	answer := struct {
		Healthy  bool          `json:"healthy"`
		Problems []api.Finding `json:"problems"`
	}{len(problems) == 0, problems}
	err := c.show(a, answer, func() error {
		_, err := io.WriteString(a.out, describeFindings(problems))
		return err
	})
	if err == nil && !answer.Healthy {
		err = fmt.Errorf("the cluster is not healthy: %s", pluralize(len(problems), "problem"))
	}
	return err
}

// lastingProblems polls the status until it has no problems or one that is not transient, or until restartGrace has
// passed. It calls waiting before each pause. A failure to get the problems is itself a problem.
func lastingProblems(ctx context.Context, get func() (api.Status, error), waiting func(first api.Finding)) []api.Finding {
	for end := time.Now().Add(restartGrace); ; {
		st, err := get()
		if err != nil {
			// This node may be the one that restarts. It responds with 503 while it starts.
			response, responded := errors.AsType[*api.Error](err)
			st.Problems = []api.Finding{{Kind: health.KindUnknown, Message: "cannot check the cluster: " + err.Error(),
				Remedy: "run lsnode status", Transient: !responded || response.Code >= 500}}
		}
		if len(st.Problems) == 0 || !time.Now().Before(end) ||
			slices.ContainsFunc(st.Problems, func(p api.Finding) bool { return !p.Transient }) {
			return st.Problems
		}
		waiting(st.Problems[0])
		if !backoff.Sleep(ctx, recheckInterval) {
			return st.Problems
		}
	}
}

// describeFindings returns one line for each problem, or a line that says that there are none.
func describeFindings(problems []api.Finding) string {
	if len(problems) == 0 {
		return "no problems\n"
	}
	var b strings.Builder
	for _, p := range problems {
		b.WriteString(printable(strings.TrimSuffix(p.Message+"; "+p.Remedy, "; ")) + "\n")
	}
	return b.String()
}
