package archiving

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// ErrNobody: no other node could restore it, for reasons that need not be the archive's.
var ErrNobody = errors.New("no other node could restore it")

const (
	// patience is for how long a node is asked again that has begun and does not answer.
	patience = 30 * time.Second
	// pause is between two such requests.
	pause = time.Second
)

// Call asks a node by its ID.
type Call func(ctx context.Context, node string, q Request, a *Answer) error

// Ask has one of some nodes restore a database, the first that can, and returns how that went. Errors
// are [restore.ErrDamaged], [ErrNobody] or ctx's.
func Ask(ctx context.Context, nodes []string, call Call, q Request) (restore.Result, error) {
	errs := []error{ErrNobody}
	for _, node := range nodes {
		result, err := askOne(ctx, node, call, q)
		if err == nil || errors.Is(err, restore.ErrDamaged) {
			return result, err
		}
		if ctx.Err() != nil {
			return restore.Result{}, ctx.Err()
		}
		errs = append(errs, fmt.Errorf("node %s: %w", node, err))
	}
	return restore.Result{}, errors.Join(errs...)
}

// askOne asks a node until it is done.
func askOne(ctx context.Context, node string, call Call, q Request) (restore.Result, error) {
	var heard time.Time // when it last answered; zero: never
	for {
		var a Answer
		one, cancel := context.WithTimeout(ctx, 2*step)
		err := call(one, node, q, &a)
		cancel()
		switch {
		case err == nil && a.Done:
			return a.outcome()
		case ctx.Err() != nil:
			return restore.Result{}, ctx.Err()
		case err == nil:
			heard = time.Now()
		case heard.IsZero() || time.Since(heard) > patience:
			return restore.Result{}, err
		}
		if !backoff.Sleep(ctx, pause) {
			return restore.Result{}, ctx.Err()
		}
	}
}
