package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
)

// Options configures how plans are run.
type Options struct {
	Binary string        // path of the lsnode binary
	Apps   app.Launcher  // starts the test applications
	NATS   []string      // command that serves NATS; the address is appended
	S3     string        // path of the S3 server binary; required if [NeedsS3] returns true
	Dir    string        // existing directory for run files and histories
	Span   time.Duration // how long a run keeps injecting faults; default 6 s
	// RateDivisor divides the rates at which the test applications read and write. The default is 1. A larger
	// value is meant for a busy machine, so it also raises the limit on how long a read may stall.
	RateDivisor int
	Keep        bool // keep all files of passing runs, not only the history; failed runs always keep theirs
}

// Plan specifies one run.
type Plan struct {
	Seed     uint64
	Workload string
	Fault    string
	Topology string
}

// String returns "WORKLOAD/FAULT/TOPOLOGY", as accepted by the -only flag of chaos/run.
func (p Plan) String() string { return p.Workload + "/" + p.Fault + "/" + p.Topology }

// Plans returns the given number of plans in random order. Every selected combination of workload, fault and
// topology occurs once before any is repeated. If runs is 0, each occurs exactly once.
//
// The last argument selects the combinations and has the form "WORKLOAD/FAULT/TOPOLOGY". Each part is a
// comma-separated list of names, or empty for all. Faults can also be selected by group. A fault is combined only
// with the workloads and topologies that it applies to.
func Plans(seed uint64, runs int, only string) ([]Plan, error) {
	wantWorkloads, rest, _ := strings.Cut(only, "/")
	wantFaults, wantTopologies, _ := strings.Cut(rest, "/")
	var all []Plan
	for _, w := range workloads {
		for _, f := range faults {
			for _, t := range topologies {
				if wanted(wantWorkloads, w.name) && f.in(wantFaults) && wanted(wantTopologies, t.name) && f.in(t.faults) &&
					f.in(w.faults) {
					all = append(all, Plan{Workload: w.name, Fault: f.name, Topology: t.name})
				}
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("plan runs of %q: there is no such combination; workloads are %s; faults are %s; "+
			"topologies are %s", only, names(workloads), names(faults), names(topologies))
	}
	if runs == 0 {
		runs = len(all)
	}
	rng := rand.New(rand.NewPCG(seed, 1))
	var plans []Plan
	for len(plans) < runs {
		rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, p := range all[:min(len(all), runs-len(plans))] {
			p.Seed = rng.Uint64()
			plans = append(plans, p)
		}
	}
	return plans, nil
}

// NeedsS3 reports whether any of the plans needs an S3 server.
func NeedsS3(plans []Plan) bool {
	return slices.ContainsFunc(plans, func(p Plan) bool { return p.Fault == s3Down || p.Topology == votingArchive })
}

func wanted(list, name string) bool {
	for word := range strings.SplitSeq(list, ",") {
		if word == "" || word == name {
			return true
		}
	}
	return false
}

// named is an entry in the table of faults, workloads or topologies.
type named interface{ label() string }

func names[T named](table []T) string {
	var all []string
	for _, x := range table {
		all = append(all, x.label())
	}
	return strings.Join(all, ", ")
}

func find[T named](table []T, name string) (T, error) {
	for _, x := range table {
		if x.label() == name {
			return x, nil
		}
	}
	var none T
	return none, fmt.Errorf("find %q: there is no such entry; there are %s", name, names(table))
}
