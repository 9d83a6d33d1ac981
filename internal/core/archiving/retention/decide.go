// Package retention decides how long an archive retains history, and stores that decision in the archive. The
// retention thus belongs to the cluster, and not to whichever node is primary.
//
// The rules of [Decide] apply to the retention period and to each level's detail period:
//   - A longer period applies as soon as any member asks for it.
//   - A member without a setting asks for nothing, so the recorded period stays.
//   - A shorter period applies only if it is the longest that a member asks for, every member that can become
//     primary has a setting, and every member except read replicas has just confirmed its setting.
//   - While a member has never reported, nothing expires. It may ask for any period.
//   - An archive without a record gets the longest setting. There, a member without a setting counts with the
//     default, under which it may have run so far.
package retention

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/walstream"
)

// Periods holds the retention period, followed by the detail period of each compaction level. Zero means not
// set.
type Periods [layout.LevelSnapshot]time.Duration

// unlimited is the detail period of a level whose segments stay for the whole retention period.
const unlimited = time.Duration(math.MaxInt64)

// PeriodsOf converts the values of --archive-retention and --archive-detail. A nil detail is not set.
func PeriodsOf(retention time.Duration, detail []time.Duration) Periods {
	p := Periods{max(retention, 0)}
	for i := 1; detail != nil && i < len(p); i++ {
		if p[i] = unlimited; i <= len(detail) && detail[i-1] > 0 {
			p[i] = detail[i-1]
		}
	}
	return p
}

// Retention returns the retention period.
func (p Periods) Retention() time.Duration { return p[0] }

// Detail returns the detail periods in the form of [policy.Policy].
func (p Periods) Detail() []time.Duration {
	if p[1] == 0 {
		return nil
	}
	n := 1
	for n < len(p) && p[n] != unlimited {
		n++
	}
	return p[1:n]
}

// Apply returns base with these periods, which must all be set.
func (p Periods) Apply(base policy.Policy) policy.Policy {
	detail := p.Detail()
	base.Retention, base.Detail = p.Retention(), detail[:min(len(detail), len(base.Compaction))]
	return base
}

// Longest returns the longer of each period.
func (p Periods) Longest(o Periods) Periods {
	for i := range p {
		p[i] = max(p[i], o[i])
	}
	return p
}

// Record is the retention of one archive destination.
type Record struct {
	Periods Periods `json:"periods"` // in force; zero if the archive has no record yet
	// Members holds what each member asked for when it last reported, by node ID, for times when it is down.
	Members map[string]Periods `json:"members,omitempty"`
	// Hold exempts earlier epochs from expiry until every member that can become primary sets the retention. Their
	// retention is unknown, because the nodes that knew it were lost.
	Hold walstream.Epoch `json:"hold,omitempty"`
	// Since is when a period was last shortened or the hold was lifted, or a later time. The grace period counts
	// from there across restarts. Older versions drop the field.
	Since time.Time `json:"since,omitzero"`
}

// Equal reports whether two records have the same content.
func (r Record) Equal(o Record) bool {
	return r.Periods == o.Periods && r.Hold == o.Hold && r.Since.Equal(o.Since) &&
		maps.Equal(r.Members, o.Members)
}

// Shortens reports whether r lets objects expire that the earlier record retains.
func (r Record) Shortens(was Record) bool {
	return r.Periods.Longest(was.Periods) != r.Periods || r.Hold < was.Hold
}

// Decision is the result of [Decide].
type Decision struct {
	Record  Record  // the new record; its Periods are zero if the first record cannot be created yet
	Periods Periods // the longest periods known, all set
	// Unknown names the members that have never reported. Nothing may expire unless it is empty.
	Unknown []string
	// Unconfirmed names the members that a shorter period waits for.
	Unconfirmed []string
	// Unset names the members that can become primary and prevent earlier expiry, because they have no setting.
	Unset []string
}

// Decide applies the package's rules to a destination's record. A period that not all members set also grows to that
// of the cluster's other destinations, given in elsewhere, so that a new destination inherits it.
func Decide(r Record, members []settings.Member, elsewhere Periods) Decision {
	d := Decision{Record: r}
	d.Record.Members = map[string]Periods{}
	var asked Periods
	var absent []string
	var unset [len(asked)][]string
	for _, m := range members {
		ask, known := r.Members[m.ID]
		if m.Report != nil {
			ask, known = PeriodsOf(m.Report.Retention, m.Report.Detail), true
		}
		if !known {
			d.Unknown = append(d.Unknown, m.Name)
			continue
		}
		d.Record.Members[m.ID], asked = ask, asked.Longest(ask)
		if !m.Current && !m.Replica {
			absent = append(absent, m.Name)
		}
		for i := range ask {
			if ask[i] == 0 && m.Promotable {
				unset[i] = append(unset[i], m.Name)
			}
		}
	}
	first, sure := r.Periods == Periods{}, len(d.Unknown)+len(absent) == 0
	defaults := policy.Policy{}.WithDefaults()
	for i, fallback := range PeriodsOf(defaults.Retention, defaults.Detail) {
		period := max(r.Periods[i], asked[i])
		switch {
		case asked[i] == 0 || unset[i] != nil:
			if period = max(period, elsewhere[i]); first {
				period = max(period, fallback)
			}
			if asked[i] != 0 && (asked[i] < period || i == 0 && r.Hold != 0) {
				d.Unset = append(d.Unset, unset[i]...)
			}
		case period == asked[i]:
		case !sure:
			d.Unconfirmed = absent
		default:
			period = asked[i]
		}
		d.Periods[i] = period
	}
	if d.Record.Periods = d.Periods; first && d.Unknown != nil {
		d.Record.Periods = Periods{}
	}
	d.Unset = slices.Compact(slices.Sorted(slices.Values(d.Unset)))
	if sure && asked.Retention() != 0 && unset[0] == nil {
		d.Record.Hold = 0
	}
	return d
}
