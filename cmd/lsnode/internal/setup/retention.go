//go:build linux && cgo

package setup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/node/api"
)

// reportRetention spells out a new retention that may delete history, because "6m" is easily meant as months.
func (v view) reportRetention(ctx context.Context, p servicePlan) {
	if p.config.ArchivePolicy.Retention > 0 && (!v.installed.member || slices.Contains(p.changed, "archive-retention")) {
		v.cli.Messagef("%s", describeRetention(v.retentionInForce(ctx), p.config.ArchivePolicy.WithDefaults()))
	}
}

// retentionInForce returns the archive's retention according to the running node, or 0 if it is unknown. The
// configuration file is no evidence, because the archive records a retention that any member may have set.
func (v view) retentionInForce(ctx context.Context) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, peerProbeTimeout)
	defer cancel()
	client, err := api.LocalClient(v.dataDir())
	if err != nil {
		return 0
	}
	st, err := client.Status(ctx)
	if err != nil || st.Archive.Retention == nil || st.Archive.Retention.Held {
		return 0
	}
	return time.Duration(st.Archive.Retention.Seconds * float64(time.Second))
}

// describeRetention returns a line about the effect of a new policy, or "" if the policy is known to delete nothing.
func describeRetention(inForce time.Duration, next policy.Policy) string {
	effect := fmt.Sprintf("Any older restore points are deleted %s after every host that can become primary has this setting; "+
		"to keep them, set a longer --archive-retention within that time\n", units.InWords(next.Grace))
	switch {
	case next.Retention >= units.Forever:
		return ""
	case inForce >= units.Forever:
		return fmt.Sprintf("warning: this lets the archive's history expire after %s. %s", units.InWords(next.Retention), effect)
	case inForce == 0:
		return fmt.Sprintf("the archive's retention is set to %s. %s", units.InWords(next.Retention), effect)
	case next.Retention < inForce:
		return fmt.Sprintf("warning: this shortens the archive's retention from %s to %s. %s",
			units.InWords(inForce), units.InWords(next.Retention), effect)
	}
	return ""
}
