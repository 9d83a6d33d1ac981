package api

import "context"

// RestartApp implements [Backend].
func (b *fakeBackend) RestartApp(ctx context.Context, req RestartApp, _ func(RestartStep)) RestartStep {
	if err := b.do(ctx, "restart "+req.Node); err != nil {
		return RestartStep{Step: RestartFailed, Text: err.Error()}
	}
	return RestartStep{Step: RestartDone}
}
