package httpapi

import (
	"context"

	"github.com/lsnode/lsnode/node/api"
)

// RestartApp implements [Backend].
func (b *fakeBackend) RestartApp(ctx context.Context, req api.RestartApp, _ func(api.RestartStep)) api.RestartStep {
	if err := b.do(ctx, "restart "+req.Node); err != nil {
		return api.RestartStep{Step: api.RestartFailed, Text: err.Error()}
	}
	return api.RestartStep{Step: api.RestartDone}
}
