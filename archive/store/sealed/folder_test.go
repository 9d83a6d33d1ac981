package sealed_test

import (
	"errors"
	"os"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
)

// Readers need the encryption header of a directory's manifest (epoch.json) to read the other objects there.
// Rewriting the manifest must keep those objects readable, even if the writer has different encryption keys.
// The test covers an encrypted and an unencrypted directory.
func TestManifestWrittenAnew(t *testing.T) {
	recipient, file := newKey(t)
	other, otherFile := newKey(t)
	old, now := load(t, []string{recipient}, []string{file}), load(t, []string{other, recipient}, []string{otherFile, file})
	for name, first := range map[string]func(store.Store) store.Store{
		"encrypted":   func(m store.Store) store.Store { return sealed.New(m, old) },
		"unencrypted": func(m store.Store) store.Store { return m },
	} {
		m := store.NewMemory(nil)
		put(t, first(m), manifest, []byte("{}"), nil)
		put(t, first(m), segment, []byte("content"), store.Meta{"k": "v"})
		s := sealed.New(m, now)
		if current, err := s.Current(t.Context(), manifest); current || err != nil {
			t.Errorf("%s: %t, %v", name, current, err)
		}
		o, err := s.Stat(t.Context(), manifest)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Replace(t.Context(), manifest, o.Version, []byte("{ }"), nil); err != nil {
			t.Fatal(err)
		}
		for _, reader := range []store.Store{s, sealed.New(m, now), first(m)} {
			if got, _, err := read(t, reader, manifest, 0, -1); string(got) != "{ }" || err != nil {
				t.Errorf("%s: manifest %q, %v", name, got, err)
			}
			if o, err := reader.Stat(t.Context(), segment); err != nil || o.Size != 7 || o.Meta["k"] != "v" {
				t.Errorf("%s: %+v, %v", name, o, err)
			}
			if got, _, err := read(t, reader, segment, 0, -1); string(got) != "content" || err != nil {
				t.Errorf("%s: %q, %v", name, got, err)
			}
		}
		if err := s.Put(t.Context(), segment+"2", store.Bytes(nil), nil); err == nil {
			t.Errorf("%s: an object for others beside the old ones", name)
		}
	}
}

// An open store picks up a private key that is added to its key file later, once an object needs that key.
func TestKeyAddedLater(t *testing.T) {
	recipient, file := newKey(t)
	other, otherFile := newKey(t)
	m := store.NewMemory(nil)
	s := sealed.New(m, load(t, []string{recipient}, []string{file}))
	put(t, sealed.New(m, load(t, []string{other}, []string{otherFile})), "cluster.json", []byte("content"), nil)
	if _, _, err := read(t, s, "cluster.json", 0, -1); !errors.Is(err, store.ErrSealed) {
		t.Errorf("with another key: %v", err)
	}
	if err := os.WriteFile(file, []byte(readFile(t, file)+readFile(t, otherFile)), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, _, err := read(t, s, "cluster.json", 0, -1); string(got) != "content" || err != nil {
		t.Errorf("with both: %q, %v", got, err)
	}
}

// If the manifest of an encrypted directory is truncated, the other objects there must remain readable. A
// replacement for the damaged manifest must be stored encrypted.
func TestTruncatedManifest(t *testing.T) {
	for _, size := range []int{0, 40} {
		keys, m := newKeys(t), store.NewMemory(nil)
		s := sealed.New(m, keys)
		put(t, s, manifest, []byte("{}"), nil)
		put(t, s, segment, []byte("content"), nil)
		raw, _, err := read(t, m, manifest, 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		m.Corrupt(manifest, raw[:size])

		s = sealed.New(m, keys)
		if got, _, _ := read(t, s, manifest, 0, -1); len(got) > 0 {
			t.Errorf("%d bytes left: read manifest %q", size, got)
		}
		if got, _, err := read(t, s, segment, 0, -1); err != nil || string(got) != "content" {
			t.Errorf("%d bytes left: read segment %.30q, %v", size, got, err)
		}
		o, err := s.Stat(t.Context(), manifest)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Replace(t.Context(), manifest, o.Version, []byte("{}"), nil); err != nil {
			t.Fatal(err)
		}
		if current, err := s.Current(t.Context(), manifest); !current || err != nil {
			t.Errorf("%d bytes left: the repaired manifest is not encrypted: %v", size, err)
		}
	}
}
