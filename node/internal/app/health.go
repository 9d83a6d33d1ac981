package app

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/child"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

const (
	// probeTimeout limits one health check request.
	probeTimeout = 10 * time.Second
	// The interval between health checks grows with the time since the application started, within these
	// limits.
	minProbeInterval = 20 * time.Millisecond
	maxProbeInterval = time.Second
	// settleTime is how long a restarted application must stay up after it has become healthy. It catches an
	// application that exits right after it has started.
	settleTime = time.Second
)

// healthCheck determines whether an application that has been started is ready for requests.
type healthCheck struct {
	url string // empty if the application's address is unknown
	// anyResponse makes any HTTP response count as healthy, whatever its status. A response is still required,
	// because servers such as gunicorn open their port before they have loaded the application.
	anyResponse bool
}

func healthCheckOf(cfg config.Config) healthCheck {
	if cfg.ExecHealth == "" && len(cfg.Proxies) > 0 {
		return healthCheck{url: "http://" + cfg.Proxies[0].Target + "/", anyResponse: true}
	}
	return healthCheck{url: cfg.HealthURL()}
}

// probe sends one request, and returns nil if the application is healthy. It does not follow redirects.
func (h healthCheck) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	method := http.MethodGet
	if h.anyResponse {
		method = http.MethodHead
	}
	req, err := http.NewRequestWithContext(ctx, method, h.url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "lsnode-health")
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, req.URL.Redacted(), err)
	}
	_ = resp.Body.Close() // only the status matters
	if !h.anyResponse && resp.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s %s: status %d", method, req.URL.Redacted(), resp.StatusCode)
	}
	return nil
}

// health is the result of the health checks of one application process.
type health struct {
	// run identifies the application process that was checked. It is that process's start number,
	// [child.State.Run].
	run uint64
	// since is when the application process became healthy, or zero if it has not.
	since time.Time
	// err is why the latest health check failed, or nil once the application process is healthy.
	err error
}

// isHealthy reports whether the application process that s describes is alive and has passed its health check.
func (h health) isHealthy(s child.State) bool {
	return s.PID != 0 && h.run == s.Run && !h.since.IsZero()
}

// watchHealth checks each new application process until it is healthy for the first time. It does not monitor a
// healthy application. It returns when ctx is done.
func (a *Supervisor) watchHealth(ctx context.Context) {
	for checked := uint64(0); ; {
		s, changed := a.child.State()
		if s.PID != 0 && s.Run != checked {
			checked = s.Run
			a.checkRun(ctx, s)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// checkRun polls the application process that s describes until it is healthy or has exited. If no health check
// applies, the process counts as healthy immediately.
//
// After "lsnode restart-app", the process must also stay up for another settleTime. checkRun then marks the
// restart as successful.
func (a *Supervisor) checkRun(ctx context.Context, s child.State) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // This goroutine cancels ctx when the application process exits or is told to stop.
		defer cancel()
		for ctx.Err() == nil {
			now, changed := a.child.State()
			if now.Run != s.Run || now.PID == 0 {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	check := healthCheckOf(*a.settings.Load())
	// Spare the application unsolicited HTTP requests. Run health checks only in these cases:
	//   - "lsnode restart-app" has deployed a version that is not confirmed yet (s.Trial).
	//   - --exec-supervise is set.
	//   - The user configured check.url; it is not just the default derived from a proxy (check.anyResponse).
	for s.Trial || a.Config.ExecSupervise || check.url != "" && !check.anyResponse {
		err := a.probe(ctx, check)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			break
		}
		a.health.Store(&health{run: s.Run, err: err})
		backoff.Sleep(ctx, min(max(time.Since(s.Since)/50, minProbeInterval), maxProbeInterval))
	}
	a.health.Store(&health{run: s.Run, since: time.Now()})
	if s.Trial && backoff.Sleep(ctx, settleTime) {
		a.child.Confirm(s.Run)
	}
}

// probe checks the application's health. If there is no URL to check, probe sleeps for settleTime and then
// assumes that the application is healthy.
//
// It returns errInOnce instead if the application was running the migration command "lsnode once" during that
// sleep, because the application is probably not ready yet.
func (a *Supervisor) probe(ctx context.Context, check healthCheck) error {
	if check.url != "" {
		return check.probe(ctx)
	}
	begun := a.onceBegun.Load()
	running := a.onceEnded.Load() != begun
	if backoff.Sleep(ctx, settleTime); running || a.onceBegun.Load() != begun {
		return errInOnce
	}
	return nil
}

// Status returns the application's status, or nil if no application is configured.
func (a *Supervisor) Status() *api.Application {
	if a.child == nil {
		return nil
	}
	s, _ := a.child.State()
	h := *a.health.Load()
	status := &api.Application{PID: s.PID, Since: s.Since, Failures: s.Failures, Error: s.Failure, Warning: a.warning(s.Run)}
	switch {
	case a.restarting.Load():
		status.State = api.ApplicationRestarting
	case !s.Wanted:
		status.State = api.ApplicationStopped
	case h.isHealthy(s):
		status.State = api.ApplicationRunning
	case s.Failures > 0:
		status.State = api.ApplicationFailing
	default:
		status.State = api.ApplicationStarting
	}
	if status.Error == "" && s.PID != 0 && h.run == s.Run && h.err != nil {
		status.Error = h.err.Error()
	}
	return status
}
