package daemon

import (
	"cmp"
	"errors"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/autohandover"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
)

// hostFacts is what a primary knows about a host when it chooses a successor.
type hostFacts struct {
	cfg                        Config
	application                app.Candidate
	applicationDown, full      bool
	cannotArchive, maybeOutage bool
}

func healthyHost(name string, priority int) *hostFacts {
	h := &hostFacts{cfg: Config{Name: name, Priority: priority, Exec: "serve", ExecDir: "/opt/v2", Proxies: []proxy.Route{{Listen: ":8080"}},
		Archive: "s3://first", ArchiveAlso: []string{"s3://second"}}}
	h.application.State = api.ApplicationRunning
	return h
}

func (h *hostFacts) loseArchive()  { h.cannotArchive = true }
func (h *hostFacts) sufferOutage() { h.cannotArchive, h.maybeOutage = true, true }
func (h *hostFacts) crashLoop() {
	h.application.Application, h.applicationDown = crashingApplication, true
}

func (h *hostFacts) removeApplication() {
	h.cfg.Exec, h.cfg.Proxies, h.application = "", nil, app.Candidate{}
}

func (h *hostFacts) neverStart() {
	h.application.State, h.applicationDown = api.ApplicationStarting, true
}

func (h *hostFacts) failAsStandby(recently bool) {
	h.application = app.Candidate{Application: api.Application{State: api.ApplicationStopped, Failures: 5},
		Standby: true, FailedRecently: recently}
}

func (h *hostFacts) member() settings.Member {
	r := settings.Of(h.cfg)
	r.CannotArchive, r.MaybeOutage, r.ApplicationDown = h.cannotArchive, h.maybeOutage, h.applicationDown
	return settings.Member{ID: h.cfg.Name, Promotable: !h.cfg.NoPromote, Current: true, Report: &r}
}

// rankHosts returns the followers that may become primary, best first.
func rankHosts(primary *hostFacts, followers ...*hostFacts) []*hostFacts {
	members, candidates := []settings.Member{primary.member()}, map[string]app.Candidate{}
	for _, h := range followers {
		members, candidates[h.cfg.Name] = append(members, h.member()), h.application
	}
	self := primary.cfg.Name
	cannotArchive := settings.AvoidedInHandovers(members, self, settings.AvoidedInElections(members, self, true))
	merit := func(h *hostFacts) promote.Merit {
		return promote.Merit{Full: h.full, Priority: h.cfg.Priority, CannotArchive: slices.Contains(cannotArchive, h.cfg.Name),
			ApplicationFails: slices.Contains(app.RankedLower(candidates), h.cfg.Name),
			OtherRelease:     slices.Contains(settings.WithOtherRelease(members, self), h.cfg.Name)}
	}
	slices.SortStableFunc(followers, func(a, b *hostFacts) int { return merit(b).Compare(merit(a)) })
	return slices.DeleteFunc(followers, func(h *hostFacts) bool { return h.cfg.NoPromote })
}

// A plannedHandover combines the rules that apply to one reason for a handover.
type plannedHandover struct {
	name    string
	rule    *autohandover.Rule               // nil if an operator requests the handover
	accepts func(primary, h *hostFacts) bool // nil if any host will do
}

var plannedHandovers = []plannedHandover{
	{name: "switchover, stop or leave"},
	{name: "failed hook", rule: &autohandover.FailedHook},
	{name: "archive settings", rule: &autohandover.ArchiveSettings},
	{"failing application", &autohandover.FailingApplication, func(_, h *hostFacts) bool { return h.application.Check() == nil }},
	{"archive failover", &autohandover.ArchiveFailover, func(primary, h *hostFacts) bool {
		passesWriteTest := h.cfg.Archive != "" && (!h.cannotArchive || h.maybeOutage) // the outage spares one destination
		return passesWriteTest && h.application.Check() == nil &&
			checkSuccessorFlags(successorFlags(h.cfg), successorFlags(primary.cfg)) == nil
	}},
}

// nextPrimary returns the name of the primary after an attempt to end epoch 1, and the gate's refusal.
func (p plannedHandover) nextPrimary(facts autohandover.Facts, defect func(n2, n3 *hostFacts)) (string, error) {
	n1, n2, n3 := healthyHost("n1", 9), healthyHost("n2", 0), healthyHost("n3", 5)
	defect(n2, n3)
	if p.rule != nil {
		if err := p.rule.Check(facts, 1); err != nil {
			return "n1", err
		}
	}
	for _, h := range rankHosts(n1, n2, n3) {
		if p.accepts == nil || p.accepts(n1, h) {
			return h.cfg.Name, nil
		}
	}
	return "n1", nil
}

// ifApplicationMatters returns the exceptions for the handovers that require a working application.
func ifApplicationMatters(want string) map[string]string {
	return map[string]string{"failing application": want, "archive failover": want}
}

// ruleDefects extend hostDefects with the combinations that only the test without a cluster covers.
var ruleDefects = []hostDefect{
	{name: "outage of a destination that the other host lacks", want: "n3",
		facts: func(n2, n3 *hostFacts) { n2.cfg.ArchiveAlso = nil; n3.sufferOutage() }},
	{name: "crashing application and the only key", want: "n2", except: map[string]string{"archive failover": "n1"},
		facts: func(n2, n3 *hostFacts) { n2.loseArchive(); n3.crashLoop() }},
	{name: "the only application crashes", want: "n3", except: ifApplicationMatters("n1"),
		facts: func(n2, n3 *hostFacts) { n2.removeApplication(); n3.crashLoop() }},
	{name: "all applications crash", want: "n3", except: ifApplicationMatters("n1"),
		facts: func(n2, n3 *hostFacts) { n2.crashLoop(); n3.crashLoop() }},
	{name: "missing release", want: "n2", facts: func(_, n3 *hostFacts) { n3.application.NoRelease = true }},
	{name: "missed deploy and the only key", want: "n3", facts: func(n2, n3 *hostFacts) { n2.loseArchive(); n3.cfg.ExecDir = "/opt/v1" }},
	{name: "missed deploy and the only application", want: "n3",
		facts: func(n2, n3 *hostFacts) { n2.removeApplication(); n3.cfg.ExecDir = "/opt/v1" }},
	{name: "all have missed a deploy", want: "n3", facts: func(n2, n3 *hostFacts) { n2.cfg.ExecDir, n3.cfg.ExecDir = "/opt/v1", "/opt/v1" }},
	{name: "unknown release", want: "n3", facts: func(_, n3 *hostFacts) { n3.cfg.ExecDir = "" }},
	{name: "all health pages fail", want: "n3",
		facts: func(n2, n3 *hostFacts) { n2.application.ServiceDown, n3.application.ServiceDown = true, true }},
	{name: "failed standby", want: "n2", facts: func(_, n3 *hostFacts) { n3.failAsStandby(true) }},
	{name: "standby failed long ago", want: "n2", facts: func(_, n3 *hostFacts) { n3.failAsStandby(false) }},
	{name: "standby failed long ago and has the only key", want: "n2", except: map[string]string{"archive failover": "n3"},
		facts: func(n2, n3 *hostFacts) { n2.loseArchive(); n3.failAsStandby(false) }},
	{name: "a shared dependency has just failed", want: "n3", except: ifApplicationMatters("n1"),
		facts: func(n2, n3 *hostFacts) { n2.failAsStandby(true); n3.failAsStandby(true) }},
	{name: "a shared dependency failed long ago", want: "n3",
		facts: func(n2, n3 *hostFacts) { n2.failAsStandby(false); n3.failAsStandby(false) }},
}

var automaticHandovers = []string{"failed hook", "archive settings", "failing application", "archive failover"}

// gateSituations are the situations of a primary, with the handovers that each refuses.
var gateSituations = []struct {
	name    string
	arrange func(*autohandover.Facts)
	refusal error
	refuses []string
}{
	{"ordinary", func(*autohandover.Facts) {}, nil, nil},
	{"paused", func(f *autohandover.Facts) { f.State.Paused = &state.Pause{} }, autohandover.ErrPaused, automaticHandovers},
	{"deposed", func(f *autohandover.Facts) { f.Epoch = 0 }, autohandover.ErrDeposed, automaticHandovers},
	{"later term", func(f *autohandover.Facts) { f.Epoch++ }, autohandover.ErrDeposed, automaticHandovers},
	{"stopping", func(f *autohandover.Facts) { f.Stopping = true }, autohandover.ErrStopping, []string{"archive settings", "archive failover"}},
	{"sole voter", func(f *autohandover.Facts) { f.SoleVoter = true }, autohandover.ErrSoleVoter, []string{"failed hook", "failing application"}},
	{"migration", func(f *autohandover.Facts) { f.State.Tasks = []state.Task{{ID: "migrate", Epoch: 1}} },
		autohandover.ErrMigrating, []string{"archive failover"}},
}

// TestSuccessorRules crosses each planned handover with each defect and situation, without a cluster. It shares its
// expectations with TestSuccessorForEachChangeAndDefect, which shows that real nodes gather the facts and apply the rules.
func TestSuccessorRules(t *testing.T) {
	for _, situation := range gateSituations {
		facts := autohandover.Facts{State: &state.State{Primary: state.Primary{Node: "n1", Epoch: 1}}, Epoch: 1}
		situation.arrange(&facts)
		for _, handover := range plannedHandovers {
			if handover.rule == nil && situation.refusal != nil {
				continue // the gate does not apply
			}
			for _, defect := range slices.Concat(hostDefects, ruleDefects) {
				want, refusal := cmp.Or(defect.except[handover.name], defect.want), error(nil)
				if slices.Contains(situation.refuses, handover.name) {
					want, refusal = "n1", situation.refusal
				}
				if got, err := handover.nextPrimary(facts, defect.facts); got != want || !errors.Is(err, refusal) {
					t.Errorf("%s/%s/%s: %s is primary (%v), want %s (%v)", situation.name, handover.name, defect.name, got, err, want, refusal)
				}
			}
		}
	}
}

func TestCrashingApplicationRanksAboveAFullDisk(t *testing.T) {
	crashing, full := healthyHost("n2", 0), healthyHost("n3", 5)
	crashing.crashLoop()
	full.full = true
	if best := rankHosts(healthyHost("n1", 9), full, crashing)[0]; best != crashing {
		t.Errorf("%s ranks first, want n2", best.cfg.Name)
	}
}
