// This file defines how often lsnode rewrites the archive objects that a restore needs. A store's lifecycle rule
// deletes objects by age, so it would otherwise delete an unchanged record, or an idle database's only snapshot.

package policy

import (
	"fmt"
	"math"
	"time"
)

const day = 24 * time.Hour

// Forever is the retention that stands for no expiry.
const Forever = 36500 * day

// withoutExpiry equals the default retention. The manual promises it, because operators' rules depend on it.
const withoutExpiry = 30 * day

// SnapshotAge returns the age at which an idle database's snapshot is renewed. That is the retention, unless expiry is
// disabled: the operator may then have left deletion to the store.
func SnapshotAge(retention time.Duration) time.Duration {
	if retention >= Forever {
		return withoutExpiry
	}
	return retention
}

// RecordAge returns the age at which a manifest or cluster.json is rewritten.
func RecordAge(retention time.Duration) time.Duration { return SnapshotAge(retention) / 2 }

// MinRuleAge returns, in words, the lowest age at which a lifecycle rule may delete objects that are renewed at the given
// interval. An object can be needed for two intervals, and the third is a margin for outages. Rules count whole days.
func MinRuleAge(interval time.Duration) string {
	if days := math.Ceil(3 * interval.Hours() / 24); days > 1 {
		return fmt.Sprintf("%.0f days", days)
	}
	return "1 day"
}
