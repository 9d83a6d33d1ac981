package storetest

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// now tests store.Now, which reads the server's clock by writing a probe object. The times must be plausible
// and must not decrease, and at most one probe object may remain. A store that is a file system directory must
// return the zero time.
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
