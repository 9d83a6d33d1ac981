package archiving

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// ErrNoTestRestoreNode reports that no other node could run a test restore. It does not imply that the
// archive is damaged.
var ErrNoTestRestoreNode = errors.New("no other node could run the test restore")

const (
	// testRestoreUnreachableTimeout is how long to keep polling a node that has responded before and is now
	// unreachable.
	testRestoreUnreachableTimeout = 30 * time.Second
	// testRestorePollInterval is the delay between two requests to the node that runs a test restore.
	testRestorePollInterval = time.Second
)

// TestRestoreCall sends one request to the node with the given ID.
type TestRestoreCall func(ctx context.Context, node string, q TestRestoreRequest, a *TestRestoreResponse) error

// DelegateTestRestore has another node verify the archive by restoring a database and discarding the data. It
// tries the nodes in order until one completes that test, and returns the result.
//
// The error wraps [restore.ErrDamaged] if the test found damage, [store.ErrOffline] if it met cold storage, and
// [ErrNoTestRestoreNode] if no node could complete it. If ctx ends the search, the error is ctx.Err().
func DelegateTestRestore(ctx context.Context, nodes []string, call TestRestoreCall, q TestRestoreRequest) (restore.Result, error) {
	errs := []error{ErrNoTestRestoreNode}
	for _, node := range nodes {
		result, err := pollTestRestore(ctx, node, call, q)
		if err == nil || errors.Is(err, restore.ErrDamaged) || errors.Is(err, store.ErrOffline) {
			return result, err
		}
		if ctx.Err() != nil {
			return restore.Result{}, ctx.Err()
		}
		errs = append(errs, fmt.Errorf("node %s: %w", node, err))
	}
	return restore.Result{}, errors.Join(errs...)
}

// pollTestRestore polls one node until its test restore is done or the node is unreachable.
func pollTestRestore(ctx context.Context, node string, call TestRestoreCall, q TestRestoreRequest) (restore.Result, error) {
	var lastResponse time.Time // zero until the node first responds
	for {
		var a TestRestoreResponse
		callCtx, cancel := context.WithTimeout(ctx, 2*testRestoreRequestTimeout)
		err := call(callCtx, node, q, &a)
		cancel()
		switch {
		case err == nil && a.Done:
			return a.outcome()
		case ctx.Err() != nil:
			return restore.Result{}, ctx.Err()
		case err == nil:
			lastResponse = time.Now()
		case lastResponse.IsZero() || time.Since(lastResponse) > testRestoreUnreachableTimeout:
			return restore.Result{}, err
		}
		if !backoff.Sleep(ctx, testRestorePollInterval) {
			return restore.Result{}, ctx.Err()
		}
	}
}
