package owner_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
)

func yes() error { return nil }

// While the cluster's token is being rotated, both the old and the new token prove ownership of the archive.
// Afterward, only the new token does.
func TestRenewedProof(t *testing.T) {
	s := store.NewMemory(nil)
	proved := func(when string, a, b bool) {
		t.Helper()
		o, err := owner.Read(t.Context(), s)
		if err != nil || o.Cluster != "c" || o.ProvedBy(keyA) != a || o.ProvedBy(keyB) != b || !o.ProvedBy(keyA, keyB) {
			t.Errorf("%s: %+v, proved by the old one: %v, by the new one: %v, %v", when, o, o.ProvedBy(keyA), o.ProvedBy(keyB), err)
		}
	}
	if err := owner.Share(t.Context(), s, "c", 1, keyA, keyB, yes); err != nil || len(s.Keys()) != 0 {
		t.Errorf("what is nobody's: %v, %v", err, s.Keys())
	}
	if err := owner.Claim(t.Context(), s, "c", keyA); err != nil {
		t.Fatal(err)
	}
	proved("at first", true, false)
	no := errors.New("deposed")
	if err := owner.Share(t.Context(), s, "c", 1, keyA, keyB, func() error { return no }); !errors.Is(err, no) {
		t.Errorf("who may not any more: %v", err)
	}
	proved("still", true, false)
	for range 2 {
		if err := owner.Share(t.Context(), s, "c", 1, keyA, keyB, yes); err != nil {
			t.Fatal(err)
		}
		proved("shared", true, true)
	}
	if err := owner.Claim(t.Context(), s, "c", keyB, keyA); err != nil {
		t.Errorf("a claim meanwhile: %v", err)
	}
	for range 2 {
		if err := owner.Retire(t.Context(), s, "c", 1, keyA, keyB, yes); err != nil {
			t.Fatal(err)
		}
		proved("retired", false, true)
	}
	// The token rotation is complete. A delayed retry of its first step must not make the old token valid
	// again.
	if err := owner.Share(t.Context(), s, "c", 1, keyA, keyB, yes); err != nil {
		t.Fatal(err)
	}
	proved("shared too late", false, true)
	if err := owner.Claim(t.Context(), s, "c", keyA); !errors.Is(err, owner.ErrForeign) {
		t.Errorf("a claim with the old token: %v", err)
	}
	before := content(t, s)
	for _, err := range []error{
		owner.Share(t.Context(), s, "c", 1, keyA, []byte("third"), yes), owner.Retire(t.Context(), s, "c", 1, keyA, []byte("third"), yes),
		owner.Share(t.Context(), s, "d", 1, keyB, []byte("third"), yes), owner.Retire(t.Context(), s, "d", 1, keyB, keyA, yes),
	} {
		if !errors.Is(err, owner.ErrForeign) {
			t.Errorf("of who has no proof: %v", err)
		}
	}
	if content(t, s) != before {
		t.Error("it was written by who has no proof")
	}
}

// A slow attempt to start a token rotation must not revive the old token if another caller finishes the
// rotation in the meantime.
func TestRenewRace(t *testing.T) {
	s := store.NewMemory(nil)
	if err := owner.Claim(t.Context(), s, "c", keyA); err != nil {
		t.Fatal(err)
	}
	overtaken := 0
	err := owner.Share(t.Context(), s, "c", 1, keyA, keyB, func() error {
		if overtaken++; overtaken > 1 {
			return nil
		}
		return owner.Retire(context.Background(), s, "c", 1, keyA, keyB, yes)
	})
	if err != nil {
		t.Fatal(err)
	}
	if o, err := owner.Read(t.Context(), s); err != nil || o.ProvedBy(keyA) || !o.ProvedBy(keyB) {
		t.Errorf("the retired proof counts again: %v", err)
	}
}

// Reading cluster.json must fail if its optional "also" field is not a well-formed HMAC.
func TestUnreadableSecondProof(t *testing.T) {
	s := store.NewMemory(nil)
	if err := owner.Claim(t.Context(), s, "c", keyA); err != nil {
		t.Fatal(err)
	}
	good := content(t, s)
	for _, also := range []string{"00", "x"} {
		s := store.NewMemory(nil)
		text := good[:len(good)-3] + `,"also":"` + also + `"}`
		if _, err := s.Replace(t.Context(), layout.ClusterKey, "", []byte(text), nil); err != nil {
			t.Fatal(err)
		}
		if _, err := owner.Read(t.Context(), s); !errors.Is(err, layout.ErrManifest) {
			t.Errorf("%q: %v", also, err)
		}
	}
}
