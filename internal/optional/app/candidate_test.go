package app

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func always(state api.ApplicationState, failures int) Candidate {
	return Candidate{Application: api.Application{State: state, Failures: failures}, FailedRecently: failures > 0}
}

func standby(failures int, recently bool) Candidate {
	return Candidate{Application: api.Application{State: api.ApplicationStopped, Failures: failures}, Standby: true, FailedRecently: recently}
}

func TestCandidateRankEligibilityAndCooldown(t *testing.T) {
	for name, c := range map[string]struct {
		target                      Candidate
		lower, eligible, inCooldown bool
	}{
		"no application":            {target: Candidate{}},
		"running":                   {target: always(api.ApplicationRunning, 0), eligible: true},
		"waiting for its replicas":  {target: always(api.ApplicationStopped, 0), eligible: true},
		"starting":                  {target: always(api.ApplicationStarting, 0)},
		"one crash":                 {target: always(api.ApplicationFailing, 1)},
		"crash loop":                {target: always(api.ApplicationFailing, repeatedFailures), lower: true},
		"between two crashes":       {target: always(api.ApplicationRunning, maxFailures), lower: true, eligible: true},
		"standby":                   {target: standby(0, false), eligible: true, inCooldown: true},
		"standby with few failures": {target: standby(maxFailures-1, true), eligible: true, inCooldown: true},
		"failed standby":            {target: standby(maxFailures, true), lower: true},
		"standby that failed once":  {target: standby(1, true), eligible: true, inCooldown: true},
		"last resort":               {target: standby(maxFailures, false), lower: true, eligible: true},
	} {
		accepts := func(handovers cooldown) bool { return handovers.try(c.target, func() error { return nil }) == nil }
		lower := slices.Contains(RankedLower(map[string]Candidate{"a": c.target}), "a")
		eligible, inCooldown := accepts(cooldown{}), accepts(cooldown{last: time.Now()})
		if lower != c.lower || eligible != c.eligible || inCooldown != c.inCooldown {
			t.Errorf("%s: ranked lower %t, eligible %t, eligible in the cooldown %t", name, lower, eligible, inCooldown)
		}
	}
}

func TestFailedStandbyIsEligibleAfterAWaitOrARestart(t *testing.T) {
	testenv.Extended(t, "is slow")
	f := newRestartFixture(t, func(c *config.Config) { c.ExecSupervise = true })
	f.child.Restart(child.Program{Command: "exit 1"})
	for i := range maxFailures {
		f.child.Want(child.Goal{Runs: true, Epoch: uint64(i)}) // a new epoch skips the back-off
		testenv.Eventually(t, "a failure", func() bool { return f.Status().Failures > i })
	}
	testenv.Must(t, f.child.Halt(t.Context()))
	testenv.Eventually(t, "the standby is ruled out", func() bool { return f.CheckSuccessor(t.Context()) != nil })
	if err := f.CheckPromotable(t.Context()); err != nil {
		t.Errorf("the failure affects elections: %v", err)
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(f.Status().Since.Add(standbyRetry - time.Minute)))
		if f.CheckSuccessor(t.Context()) == nil {
			t.Error("the standby is eligible a minute early")
		}
		time.Sleep(2 * time.Minute)
		if err := f.CheckSuccessor(t.Context()); err != nil || !FailsRepeatedly(*f.Status()) {
			t.Errorf("after the wait: %v, %+v; want an eligible standby that still counts as failed", err, f.Status())
		}
	})
	f.restart(time.Minute, never)
	if err := f.CheckSuccessor(t.Context()); err != nil || FailsRepeatedly(*f.Status()) {
		t.Errorf("after restart-app: %v, %+v", err, f.Status())
	}
}

func TestFailedHookRanksLowerUnlessTheOtherHostStartsLess(t *testing.T) {
	running := api.Application{State: api.ApplicationRunning}
	failed := Candidate{HasHook: true, HookFailed: true}
	failedWithExec := Candidate{Application: running, HasHook: true, HookFailed: true}
	for name, c := range map[string]struct {
		failed, other Candidate
		want          []string
	}{
		"only hooks":         {failed, Candidate{HasHook: true}, []string{"failed"}},
		"both with --exec":   {failedWithExec, Candidate{Application: running, HasHook: true}, []string{"failed"}},
		"other with --exec":  {failed, Candidate{Application: running}, []string{"failed"}},
		"other lacks --exec": {failedWithExec, Candidate{HasHook: true}, []string{"failed", "other"}},
		"no proxies":         {failed, Candidate{HasHook: true, NoProxy: true}, []string{"failed"}},
		"other lacks both":   {failed, Candidate{}, []string{"failed", "other"}},
	} {
		got := RankedLower(map[string]Candidate{"failed": c.failed, "other": c.other})
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v rank lower, want %v", name, got, c.want)
		}
	}
	if err := failedWithExec.Check(); err != nil {
		t.Errorf("a failed hook rules the host out: %v", err)
	}
}

func TestClearingAnEarlierTermsHookFailureReportsTheRestoredRank(t *testing.T) {
	f := newRestartFixture(t, func(c *config.Config) { c.Hooks.Failure = config.HookStepDown })
	f.ReportFailedHook(2, errors.New("exit status 1"))
	if !f.ClearFailedHook() {
		t.Error("the failure that lowered the rank is not reported as cleared")
	}
	if f.candidate().HookFailed || f.ClearFailedHook() {
		t.Error("the failure remains")
	}
}

func TestWorkerIsHandedOnlyToAHostThatCanRunIt(t *testing.T) {
	for target, want := range map[Candidate]bool{{HasWorker: true}: true, {}: false, {HasWorker: true, NoRelease: true}: false} {
		if err := (&cooldown{forWorker: true}).try(target, func() error { return nil }); (err == nil) != want {
			t.Errorf("%+v: %v", target, err)
		}
	}
}

func TestHostAnnouncesItsWorker(t *testing.T) {
	if newRestartFixture(t).candidate().HasWorker || !newRestartFixture(t, withWorker).candidate().HasWorker {
		t.Error("HasWorker does not follow --exec-primary")
	}
}
