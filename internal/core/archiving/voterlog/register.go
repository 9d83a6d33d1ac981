package voterlog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// Register adapts a [store.Store] to the compare-and-swap interface [archivevoter.Store].
type Register struct{ Store store.Store }

var _ archivevoter.Store = Register{}

// maxRegister is the maximum size in bytes of an object that is read and replaced through a [Register].
const maxRegister = 1 << 20

// Read implements [archivevoter.Store].
func (r Register) Read(ctx context.Context, key string) ([]byte, string, error) {
	body, object, err := r.Store.Get(ctx, key, 0, -1)
	if errors.Is(err, store.ErrNotFound) {
		return nil, "", fmt.Errorf("%w: %w", archivevoter.ErrAbsent, err)
	}
	if err != nil {
		return nil, "", err
	}
	content, err := io.ReadAll(io.LimitReader(body, maxRegister+1))
	return content, object.Version, errors.Join(err, body.Close())
}

// Replace implements [archivevoter.Store].
func (r Register) Replace(ctx context.Context, key, version string, content []byte) (string, error) {
	version, err := r.Store.Replace(ctx, key, version, content, nil)
	busy := new(store.BusyError)
	switch {
	case errors.Is(err, store.ErrChanged):
		err = fmt.Errorf("%w: %w", archivevoter.ErrChanged, err)
	case errors.As(err, &busy):
		err = &archivevoter.BusyError{After: busy.After, Err: err}
	}
	return version, err
}

// Delete implements [archivevoter.Store].
func (r Register) Delete(ctx context.Context, keys ...string) error {
	return r.Store.Delete(ctx, keys...)
}
