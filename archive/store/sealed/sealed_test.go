package sealed_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/archive/store/storetest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// newKey generates an age key pair. It returns the public key and the path of the private key file.
func newKey(t testing.TB) (recipient, file string) {
	t.Helper()
	//lint:ignore SA1019 EnsureKey generates this kind of key.
	key, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	file = filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("# a comment\n"+key.String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return key.Recipient().String(), file
}

func load(t testing.TB, recipients, files []string) *sealed.Keys {
	t.Helper()
	keys, err := sealed.LoadKeys(recipients, files)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// newKeys returns Keys with one freshly generated key pair.
func newKeys(t testing.TB) *sealed.Keys {
	t.Helper()
	recipient, file := newKey(t)
	return load(t, []string{recipient}, []string{file})
}

func TestConformance(t *testing.T) {
	testenv.Extended(t, "is slow")
	keys := newKeys(t)
	t.Run("Memory", func(t *testing.T) {
		storetest.Run(t, func(*testing.T) (first, second store.Store) {
			m := store.NewMemory(nil)
			return sealed.New(m, keys), sealed.New(m, keys)
		}, storetest.Options{})
	})
	t.Run("Directory", func(t *testing.T) {
		storetest.Run(t, func(t *testing.T) (first, second store.Store) {
			d, err := dir.New(t.TempDir()+"/not/yet", nil)
			if err != nil {
				t.Fatal(err)
			}
			return sealed.New(d, keys), sealed.New(d, keys)
		}, storetest.Options{Many: 150})
	})
	t.Run("Guard", func(t *testing.T) {
		storetest.Run(t, func(*testing.T) (first, second store.Store) {
			m := sealed.Guard(store.NewMemory(nil))
			return m, m
		}, storetest.Options{})
	})
}

const manifest = "app/0000000000000005/epoch.json"

func put(t testing.TB, s store.Store, key string, content []byte, meta store.Meta) {
	t.Helper()
	if err := s.Put(t.Context(), key, store.Bytes(content), meta); err != nil {
		t.Fatal(err)
	}
}

// read returns a range of an object and the object's attributes.
func read(t testing.TB, s store.Store, key string, offset, length int64) ([]byte, store.Object, error) {
	t.Helper()
	r, o, err := s.Get(t.Context(), key, offset, length)
	if err != nil {
		return nil, o, err
	}
	b, err := io.ReadAll(r)
	return b, o, errors.Join(err, r.Close())
}

func random(rng *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

func seeded(t testing.TB) *rand.Rand {
	t.Helper()
	seed := testenv.Seed(t)
	return rand.New(rand.NewPCG(seed, 0))
}

// Random ranges of objects of various sizes decrypt correctly, and the age library can decrypt each object.
func TestRanges(t *testing.T) {
	testenv.Extended(t, "is slow")
	rng := seeded(t)
	recipient, file := newKey(t)
	other, _ := newKey(t)
	keys := load(t, []string{other, recipient}, []string{file})
	m := store.NewMemory(nil)
	s := sealed.New(m, keys)
	put(t, s, manifest, []byte("{}"), store.Meta{"who": "me"})
	identities, err := age.ParseIdentities(strings.NewReader(readFile(t, file)))
	if err != nil {
		t.Fatal(err)
	}
	const chunk = 64 << 10
	for i, size := range []int{0, 1, chunk - 1, chunk, chunk + 1, 2 * chunk, 7*chunk + 100, rng.IntN(10 * chunk)} {
		for _, folder := range []string{"app/0000000000000005/0000/", "elsewhere/"} {
			key, content := fmt.Sprint(folder, i, ".ltx"), random(rng, size)
			put(t, s, key, content, store.Meta{"n": fmt.Sprint(i)})
			raw, _, err := read(t, m, key, 0, -1)
			if err != nil {
				t.Fatal(err)
			}
			r, err := age.Decrypt(bytes.NewReader(raw), identities...)
			if err != nil {
				t.Fatal(err)
			}
			if plain, err := io.ReadAll(r); err != nil || !bytes.Equal(plain, content) {
				t.Errorf("%s: age reads %d bytes, %v", key, len(plain), err)
			}
			for range 40 {
				reader := s
				if rng.IntN(3) == 0 {
					reader = sealed.New(m, keys)
				}
				offset, length := rng.Int64N(int64(size)+10), rng.Int64N(int64(size)+100)-50
				want := content[min(offset, int64(size)):]
				if length >= 0 {
					want = want[:min(length, int64(len(want)))]
				}
				got, o, err := read(t, reader, key, offset, length)
				if err != nil || !bytes.Equal(got, want) || o.Size != int64(size) || o.Meta["n"] != fmt.Sprint(i) {
					t.Fatalf("%s of %d bytes: %d from %d on: got %d, want %d; %+v, %v", key, size, length, offset, len(got), len(want), o, err)
				}
			}
			for o, err := range sealed.New(m, keys).List(t.Context(), key, "", false) {
				if err != nil || o.Size != int64(size) {
					t.Errorf("list %s: %+v, %v; want %d bytes", key, o, err, size)
				}
			}
			if o, err := sealed.New(m, keys).Stat(t.Context(), key); err != nil || o.Size != int64(size) || o.Meta["n"] != fmt.Sprint(i) {
				t.Errorf("stat %s: %+v, %v; want %d bytes", key, o, err, size)
			}
		}
	}
}

func readFile(t testing.TB, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
