package s3_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/s3"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

func TestObserver(t *testing.T) {
	var mu sync.Mutex
	count := map[store.Kind]store.Request{}
	failed := 0
	p, s := proxied(t, func(o *s3.Options) {
		o.Attempts = 3
		o.Observer = func(r store.Request) {
			mu.Lock()
			defer mu.Unlock()
			n := count[r.Kind]
			n.Sent, n.Received, n.Duration = n.Sent+r.Sent, n.Received+r.Received, n.Duration+1
			count[r.Kind] = n
			if r.Err != nil {
				failed++
			}
		}
	})
	if err := s.Put(t.Context(), "a", store.Bytes(body(1000)), nil); err != nil {
		t.Fatal(err)
	}
	if err := s.Put(t.Context(), "a", store.Bytes(body(1000)), nil); !errors.Is(err, store.ErrExists) {
		t.Fatal(err)
	}
	if _, _, err := read(t, s, "a"); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Stat(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if got := storedKeys(t, p, s); len(got) != 1 {
		t.Fatal(got)
	}
	if err := s.Delete(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	if failed != 0 {
		t.Errorf("%d failures", failed)
	}
	p.Set(s3server.Faults{Answers: []s3server.Answer{s3server.InternalError}, Rate: 1})
	if err := s.Put(t.Context(), "b", store.Bytes(body(1)), nil); err == nil {
		t.Error("no error")
	}
	mu.Lock()
	defer mu.Unlock()
	for kind, want := range map[store.Kind]int64{store.KindPut: 5, store.KindGet: 1, store.KindHead: 1, store.KindList: 1, store.KindDelete: 1} {
		if n := int64(count[kind].Duration); n != want {
			t.Errorf("%s: %d requests, want %d", kind, n, want)
		}
	}
	if failed != 3 || count[store.KindPut].Sent < 1000 || count[store.KindGet].Received != 1000 {
		t.Errorf("%d failures, %+v", failed, count)
	}
}
