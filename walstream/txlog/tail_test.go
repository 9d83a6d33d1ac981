package txlog

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

// Tail.Next syncs the log and returns the names of the databases that were appended to. That includes appends
// that another caller has already synced.
func TestTail(t *testing.T) {
	rnd := newRand(t, 1)
	l := openLog(t, t.TempDir(), Options{})
	fill(t, l, rnd, "a", 1) // appended before the Tail exists
	tail := l.Tail()
	defer tail.Close()
	next := func(want ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		names, err := tail.Next(ctx)
		if err != nil || !slices.Equal(names, want) {
			t.Fatalf("%v, %v; want %v", names, err, want)
		}
		for _, name := range names {
			if l.Durable(name) != l.Last(name) {
				t.Errorf("%s is durable to %s, and ends at %s", name, l.Durable(name), l.Last(name))
			}
		}
	}
	// The earlier append to database "a" becomes durable only now, so it counts as new.
	next("a")
	fill(t, l, rnd, "c", 2)
	fill(t, l, rnd, "b", 1)
	next("b", "c")
	fill(t, l, rnd, "c", 1)
	if err := l.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	next("c")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if names, err := tail.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%v, %v without anything new", names, err)
	}
	waited := make(chan []string)
	go func() {
		names, _ := tail.Next(t.Context())
		waited <- names
	}()
	fill(t, l, rnd, "b", 1)
	if names := <-waited; !slices.Equal(names, []string{"b"}) {
		t.Errorf("%v while it waited", names)
	}
}
