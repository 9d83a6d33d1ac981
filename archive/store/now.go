package store

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/store/internal/checkkey"
)

// clockKey names an object that is written only to read back its modification time.
const clockKey = checkkey.Prefix + "clock"

// The Now function returns the current time on the store's server, by writing an empty object and reading its
// modification time. This takes three store calls.
//
// For a local or SFTP directory, it returns the zero time, because there the writer sets the modification
// times.
func Now(ctx context.Context, s Store) (time.Time, error) {
	if s.Directory() {
		return time.Time{}, nil
	}
	o, err := s.Stat(ctx, clockKey)
	if err == nil || errors.Is(err, ErrNotFound) {
		_, err = s.Replace(ctx, clockKey, o.Version, nil, nil)
	}
	// Read the server's time from the object's modification time. ErrChanged is harmless: another node has just
	// written the object, so the modification time is still fresh.
	if err == nil || errors.Is(err, ErrChanged) {
		o, err = s.Stat(ctx, clockKey)
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("query the time of %s: %w", s.URL(), err)
	}
	return o.Modified, nil
}
