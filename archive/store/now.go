package store

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// clockKey names an object that is written only to read back its modification time.
const clockKey = CheckKeyPrefix + "clock"

// The Now function returns the current time on the store's server, by writing an empty object and reading its
// modification time. This takes three store calls. If the write fails, as in a full store, Now returns the time
// that the server sent with its response to the preceding read.
//
// For a local or SFTP directory, it returns the zero time, because there the writer sets the modification
// times.
func Now(ctx context.Context, s Store) (time.Time, error) {
	if s.Directory() {
		return time.Time{}, nil
	}
	var sent atomic.Pointer[time.Time]
	o, err := s.Stat(context.WithValue(ctx, serverTimeKey{}, &sent), clockKey)
	if err == nil || errors.Is(err, ErrNotFound) {
		began := time.Now()
		_, err = s.Replace(ctx, clockKey, o.Version, nil, nil)
		if at := sent.Load(); at != nil && err != nil && !errors.Is(err, ErrChanged) && ctx.Err() == nil {
			return at.Add(time.Since(began)), nil
		}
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

type serverTimeKey struct{}

// ReportServerTime passes the time that a server sent with a response, such as HTTP's Date header, to the call
// of [Now] that made the request with ctx. It does nothing for other requests.
func ReportServerTime(ctx context.Context, at time.Time) {
	if sent, ok := ctx.Value(serverTimeKey{}).(*atomic.Pointer[time.Time]); ok {
		sent.Store(&at)
	}
}
