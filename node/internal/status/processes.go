package status

import (
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/notices"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
)

// maxStarting is how long an application may take to become healthy, as in the alert LsnodeApplicationDown.
const maxStarting = 2 * time.Minute

const (
	processRemedy = "read its output in lsnode's log there"
	// followerRemedy does not suit a host that is never primary, where that flag would keep the application from ever running.
	followerRemedy = processRemedy + "; if it fails because a follower's database is read-only, " +
		"set --exec-on primary on every host that can become primary"
)

// processes records the problems of the application and the job worker.
func (f *findings) processes(st api.Status, now time.Time) {
	remedy := processRemedy
	if self := notices.Self(st); st.Role == api.RoleFollower && !self.ReadReplica && !self.NoPromote {
		remedy = followerRemedy
	}
	f.process("application", st.Application, remedy, now)
	f.process("job worker", st.JobWorker, processRemedy, now)
	f.failedStandby(st.Application)
}

// process records an application or a job worker that should run and is not healthy. The remedy applies if it is failing.
func (f *findings) process(name string, p *api.Application, remedy string, now time.Time) {
	if p == nil || p.State == api.ApplicationStopped {
		return
	}
	reason := when(p.Error != "", ": %s", p.Error)
	since := p.Since
	if d := p.Deploy; d != nil && d.Since.After(since) { // the previous release may have started long ago
		since = d.Since
	}
	switch {
	case p.State == api.ApplicationFailing || app.FailsRepeatedly(*p):
		f.add(health.KindApplication, false, remedy, "the %s is failing on %s%s", name, f.node, reason)
	case p.State != api.ApplicationRunning && !p.Since.IsZero() && now.Sub(since) > maxStarting:
		f.add(health.KindApplication, true, processRemedy, "the %s is still %s on %s%s", name, p.State, f.node, reason)
	}
}

// failedStandby records a stopped application that kept failing, because it would probably fail after the next promotion.
func (f *findings) failedStandby(p *api.Application) {
	if p == nil || p.State != api.ApplicationStopped || !app.FailsRepeatedly(*p) {
		return
	}
	f.add(health.KindApplication, false,
		processRemedy+" and fix the cause; then clear this problem with lsnode restart-app --node "+shellword.Quote(f.node),
		"the application failed %d times in a row when it last ran on %s%s", p.Failures, f.node, when(p.Error != "", ": %s", p.Error))
}
