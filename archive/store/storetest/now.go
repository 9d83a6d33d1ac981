package storetest

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// now tests store.Now, which reads the server's clock from the modification time of an object that it writes.
// The times must be plausible and must not decrease, and repeated calls must leave at most one object behind. A
// file system store must return the zero time, because its file times come from the writer's clock.
func (s suite) now(t *testing.T) {
	first, second := s.open(t)
	var last time.Time
	for _, st := range []store.Store{first, second, first} {
		got, err := store.Now(t.Context(), st)
		if err != nil || got.IsZero() != st.Directory() || got.Before(last) || !got.IsZero() &&
			time.Since(got).Abs() > time.Minute {
			t.Errorf("%s after %s, %v", got, last, err)
		}
		last = got
	}
	n := 0
	for _, err := range first.List(t.Context(), "", "", false) {
		if n++; err != nil {
			t.Fatal(err)
		}
	}
	if n > 1 {
		t.Errorf("%d objects are left", n)
	}
}
