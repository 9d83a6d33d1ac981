package store_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestMemory(t *testing.T) {
	storetest.Run(t, func(*testing.T) (first, second store.Store) {
		m := store.NewMemory(nil)
		return m, m
	}, storetest.Options{})
}

func TestFaults(t *testing.T) {
	errDown := errors.New("down")
	ctx := t.Context()
	m := store.NewMemory(nil)
	m.Inject(store.Fault{Kind: store.KindPut, Key: "a/*", Skip: 1, Times: 2, Err: errDown}, store.Fault{Kind: store.KindPut, Key: "lost", Lost: errDown})
	for i, want := range []error{nil, errDown, errDown, nil} {
		if err := m.Put(ctx, fmt.Sprint("a/", i), store.Bytes(nil), nil); !errors.Is(err, want) || want == nil && err != nil {
			t.Errorf("put %d: %v, want %v", i, err, want)
		}
	}
	if err := m.Put(ctx, "lost", store.Bytes(nil), nil); !errors.Is(err, errDown) {
		t.Errorf("lost: %v", err)
	}
	if got := fmt.Sprint(m.Keys()); got != "[a/0 a/3 lost]" {
		t.Errorf("keys %s", got)
	}
	m.Inject(store.Fault{Cut: 3}, store.Fault{Err: errDown})
	if err := m.Put(ctx, "cut", store.Bytes([]byte("12345")), nil); err != nil {
		t.Fatal(err)
	}
	r, _, err := m.Get(ctx, "cut", 1, -1)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := io.ReadAll(r); string(b) != "23" || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("read %q, %v", b, err)
	}
	m.Inject()
	m.Corrupt("cut", []byte("x"))
	m.Corrupt("lost", nil)
	if o, err := m.Stat(ctx, "cut"); err != nil || o.Size != 1 {
		t.Errorf("%+v, %v", o, err)
	}
	if _, err := m.Stat(ctx, "lost"); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("stat: %v", err)
	}
}

// unconditionalStore simulates a faulty store that ignores the conditions on writes. If puts is true, Put
// overwrites an existing object. If replaces is true, Replace ignores the expected version.
type unconditionalStore struct {
	*store.Memory
	puts, replaces bool
}

func (s unconditionalStore) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if s.puts {
		if err := s.Delete(ctx, key); err != nil {
			return err
		}
	}
	return s.Memory.Put(ctx, key, body, meta)
}

func (s unconditionalStore) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	if s.replaces {
		if o, err := s.Stat(ctx, key); err == nil {
			version = o.Version
		}
	}
	return s.Memory.Replace(ctx, key, version, content, meta)
}

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		name string
		s    unconditionalStore
		says string
	}{
		{"If-None-Match", unconditionalStore{puts: true}, "If-None-Match: * replaced"},
		{"If-Match", unconditionalStore{replaces: true}, "If-Match and a different ETag replaced"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.s.Memory = store.NewMemory(nil)
			old := "lsnode-check-20200101T000000-X"
			if err := tt.s.Memory.Put(t.Context(), old, store.Bytes(nil), nil); err != nil {
				t.Fatal(err)
			}
			err := store.Check(t.Context(), tt.s)
			if !errors.Is(err, store.ErrUnconditional) || !strings.Contains(err.Error(), tt.says) || !strings.Contains(err.Error(), "memory:") {
				t.Errorf("check: %v", err)
			}
			if got := tt.s.Keys(); len(got) != 0 {
				t.Errorf("left behind: %v", got)
			}
		})
	}
	requests := 0
	if err := store.Check(t.Context(), store.NewMemory(func(store.Request) { requests++ })); err != nil || requests != 8 {
		t.Errorf("%d requests, %v", requests, err)
	}
}

// Check succeeds with credentials that lack permission to delete.
func TestCheckWithoutDelete(t *testing.T) {
	m := store.NewMemory(nil)
	if err := m.Put(t.Context(), "lsnode-check-20200101T000000-X", store.Bytes(nil), nil); err != nil {
		t.Fatal(err)
	}
	m.Inject(store.Fault{Kind: store.KindDelete, Err: store.ErrDenied})
	if err := store.Check(t.Context(), m); err != nil {
		t.Error(err)
	}
}
