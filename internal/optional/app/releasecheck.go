package app

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/internal/optional/lifecycle"
	"github.com/lsnode/lsnode/node/config"
)

// ErrServerError means that a new release persistently responds with a server error where the previous one did not.
var ErrServerError = errors.New("the new release responds with a server error")

// warmUpPatience is shorter than the time for which "lsnode setup --await" waits after the first server error.
const warmUpPatience = 75 * time.Second

// ReleaseCheck compares a new release's response to the health check with the previous release's. It is for a release that
// starts together with its node, which has then forgotten the previous response. The zero value accepts every response.
type ReleaseCheck struct {
	check       healthCheck // without a URL unless the previous release has responded without a server error
	errorsSince time.Time   // start of the current series of server errors
}

// NewReleaseCheck requests the page of cfg's health check from the running release.
func NewReleaseCheck(ctx context.Context, cfg config.Config) ReleaseCheck {
	check := healthCheck{url: cfg.HealthURL()}
	if check.url == "" && len(cfg.Proxies) > 0 {
		check = defaultCheck(cfg)
	}
	if cfg.Exec == "" || check.url == "" {
		return ReleaseCheck{}
	}
	var visitors origins
	_ = visitors.load(cfg.DataDir) // the node reports an unreadable file
	ctx, cancel := context.WithTimeout(ctx, baselineTimeout)
	defer cancel()
	best, status, _ := check.choose(ctx, append(visitors.list(), origin{}))
	if status == 0 || status >= http.StatusInternalServerError {
		return ReleaseCheck{}
	}
	check.origin = best
	return ReleaseCheck{check: check}
}

// Failing reports whether the latest response was a server error that would condemn the release if it lasted.
func (c *ReleaseCheck) Failing() bool { return !c.errorsSince.IsZero() }

// patience returns how long server errors must last. An application may fail its own health page on purpose while it warms up.
func (c *ReleaseCheck) patience() time.Duration {
	if c.check.implicit {
		return errorPatience
	}
	return warmUpPatience
}

// Poll requests the page, and returns an error for a server error. That error wraps [ErrServerError] once such responses
// have lasted for [ReleaseCheck.patience], unless their status is typical of a server that is still loading. Silence is no error,
// because the application may not be meant to run on this host.
func (c *ReleaseCheck) Poll(ctx context.Context) error {
	if c.check.url == "" {
		return nil
	}
	status, _ := c.check.probe(ctx) // only the status matters
	if status == 0 && ctx.Err() != nil {
		return ctx.Err()
	}
	failed := status >= http.StatusInternalServerError
	switch {
	case !failed, lifecycle.Loading(status):
		c.errorsSince = time.Time{}
	case c.errorsSince.IsZero():
		c.errorsSince = time.Now()
	case time.Since(c.errorsSince) >= c.patience():
		return fmt.Errorf("%w: the health check gets status %d", ErrServerError, status)
	}
	if failed {
		return fmt.Errorf("the health check gets status %d", status)
	}
	return nil
}
