package life

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// Step is one action and the seed for its random choices.
type Step struct {
	Act  string
	Seed uint32
}

// String returns the step in the syntax of [ParseLife].
func (s Step) String() string { return fmt.Sprintf("%s.%d", s.Act, s.Seed) }

// Plan specifies one scenario run: a cluster configuration and a sequence of operator actions.
type Plan struct {
	Seed    uint64
	Setting string   // The cluster configuration, "bare" or "archive". If empty, it is chosen at random.
	Acts    int      // number of random actions, if Steps is empty
	Only    []string // Names of the actions to choose from. If empty, all that the cluster configuration supports.
	Steps   []Step   // if not empty, the exact steps to run
}

// Plans returns the plans for a series of test runs. The two int arguments are the number of runs and the
// number of actions per run. If action names are given, the runs choose only among those. The first plan uses
// the given seed, and the other seeds are derived from it.
func Plans(seed uint64, lives, acts int, only ...string) (plans []Plan) {
	rng := rand.New(rand.NewPCG(seed, 0))
	for range lives {
		plans = append(plans, Plan{Seed: seed, Acts: acts, Only: only})
		seed = rng.Uint64()
	}
	return plans
}

// ParseLife parses a scenario in the form that is printed after a failure, such as
// "archive:switchover.3,kill.9".
func ParseLife(text string) (p Plan, err error) {
	setting, list, found := strings.Cut(text, ":")
	if !found || !slices.Contains(settings, setting) {
		return p, fmt.Errorf("read life %q: want one of %v, a colon, and acts", text, settings)
	}
	p.Setting = setting
	for word := range strings.SplitSeq(list, ",") {
		name, seed, _ := strings.Cut(word, ".")
		n, err := strconv.ParseUint(seed, 10, 32)
		if err != nil {
			return p, fmt.Errorf("read act %q: want its name, a full stop, and a number", word)
		}
		if _, err := find(name); err != nil {
			return p, err
		}
		p.Steps = append(p.Steps, Step{name, uint32(n)})
	}
	return p, nil
}

// formatLife formats a scenario in the syntax of [ParseLife].
func formatLife(setting string, steps []Step) string {
	words := make([]string, len(steps))
	for i, s := range steps {
		words[i] = s.String()
	}
	return setting + ":" + strings.Join(words, ",")
}

func find(name string) (action, error) {
	var names []string
	for _, a := range actions {
		if a.name == name {
			return a, nil
		}
		names = append(names, a.name)
	}
	return action{}, fmt.Errorf("find act %q: there are %s", name, strings.Join(names, ", "))
}

// next returns the action and step at index i, or false if the scenario has ended.
func (l *life) next(i int) (action, Step, bool) {
	p := l.plan
	if len(p.Steps) > 0 {
		if i >= len(p.Steps) {
			return action{}, Step{}, false
		}
		a, _ := find(p.Steps[i].Act) // ParseLife has validated the name
		return a, p.Steps[i], true
	}
	var can []action
	for _, a := range actions {
		if (len(p.Only) == 0 && a.skipIn != l.setting || slices.Contains(p.Only, a.name)) && a.possible(l) {
			can = append(can, a)
		}
	}
	if i >= p.Acts || len(can) == 0 {
		return action{}, Step{}, false
	}
	a := can[l.rng.IntN(len(can))]
	return a, Step{a.name, l.rng.Uint32N(1000)}, true
}

// stepRand returns the random number generator for a step's choices.
func stepRand(s Step) *rand.Rand { return rand.New(rand.NewPCG(uint64(s.Seed), 1)) }
