package stream

import (
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

func FuzzMessage(f *testing.F) {
	r := wiretest.Seeded(f)
	x := wiretest.Txn(r, "db", 2, 512, 1, 2)
	f.Add(encodeWhole(nil, wiretest.Records(f, x)[0]))
	f.Add(encodeNotice(nil, Announced, &x.Header))
	f.Add(encodeNotice(nil, Standing, &walstream.Header{Database: "db", Kind: walstream.KindBase, Post: wiretest.At(1, 2)}))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeMessage(b, "db")
		if err != nil {
			return
		}
		if err := m.Header.Validate(); err != nil {
			t.Errorf("taken: %v", err)
		}
		if m.Kind == Delta {
			return // package delta fuzzes the body
		}
		if m.Kind != Whole {
			if again := encodeNotice(nil, m.Kind, &m.Header); len(again) != len(b) {
				t.Errorf("%x became %x", b, again)
			}
			return
		}
		for _, err := range m.Txn.Pages {
			if err != nil {
				return
			}
		}
	})
}

func FuzzSealed(f *testing.F) {
	s := sealer(f, cluster, 1)
	h := &walstream.Header{Database: "db", Kind: walstream.KindBase, Post: wiretest.At(1, 2)}
	good := s.seal(nil, "db", h.Post, encodeNotice(nil, Standing, h))
	f.Add(good)
	f.Add(good[:sealedHead+24])
	f.Fuzz(func(t *testing.T, b []byte) {
		// The fuzzer must not be able to forge a message: only the valid message in the seed corpus may
		// decrypt. Compare the decoded content, because each fuzz worker encrypts that message with a different
		// random nonce.
		if m, err := s.open(b, "db"); err == nil && (m.Kind != Standing || m.Header.Post != h.Post) {
			t.Errorf("%x opened", b)
		}
	})
}
