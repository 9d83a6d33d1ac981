package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/lsnode/lsnode/node/api"
)

// mayContinue adds a warning to the error of a request that changes the cluster, if the command has only stopped
// waiting: it was interrupted, or has timed out. The cluster may complete a change that it has begun.
func (a *app) mayContinue(err error) error {
	if err == nil || !timedOut(err) && a.ctx.Err() == nil {
		return err
	}
	return fmt.Errorf("%w; the operation may continue in the cluster, so check lsnode status before you repeat it", err)
}

// timedOut reports whether a request has reached its time limit, in the command or in the node.
func timedOut(err error) bool {
	response, responded := errors.AsType[*api.Error](err)
	return errors.Is(err, context.DeadlineExceeded) || responded && response.Code == http.StatusGatewayTimeout
}
