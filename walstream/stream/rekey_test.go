package stream

import (
	"testing"

	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// Key rotation does not interrupt delivery. While the sender and the receiver change their keys in turn, new
// messages can be decrypted at every step. An old message can be decrypted only until its key is removed.
func TestSealerChangesKeys(t *testing.T) {
	r := wiretest.Seeded(t)
	x := wiretest.Txn(r, "db", 7, 4096, 1, 2)
	plain := encodeWhole(nil, wiretest.Records(t, x)[0])
	key := func(b byte) Key { return Key{ID: uint32(b), Secret: [32]byte{b}} }
	from, to := sealer(t, cluster, 1), sealer(t, cluster, 1)
	old := from.seal(nil, "db", x.Post, plain)
	set := func(s *Sealer, keys ...Key) {
		t.Helper()
		if err := s.SetKeys(keys...); err != nil {
			t.Fatal(err)
		}
	}
	passes := func(when string) {
		t.Helper()
		if _, err := to.open(from.seal(nil, "db", x.Post, plain), "db"); err != nil {
			t.Errorf("%s: %v", when, err)
		}
	}
	passes("before")
	for _, s := range []*Sealer{from, to} {
		set(s, key(1), key(2))
		passes("accepting")
	}
	for _, s := range []*Sealer{to, from} {
		set(s, key(2), key(1))
		passes("using")
	}
	if _, err := to.open(old, "db"); err != nil {
		t.Errorf("what was sent with the old key before: %v", err)
	}
	for _, s := range []*Sealer{from, to} {
		set(s, key(2))
		passes("retired")
	}
	if _, err := to.open(old, "db"); err == nil {
		t.Error("what was sealed with the old key is opened still")
	}
	if err := to.SetKeys(); err == nil {
		t.Error("no key was taken")
	}
	passes("after a mistake")
}
