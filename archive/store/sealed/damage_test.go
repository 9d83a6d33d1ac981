package sealed_test

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const segment = "app/0000000000000005/0000/0000000000000001-0000000000000001.ltx"

// Reading an object that was modified, truncated, extended or swapped for another fails with ErrDamaged and
// never returns wrong content.
func TestDamage(t *testing.T) {
	testenv.Extended(t, "is slow")
	rng := seeded(t)
	keys, m := newKeys(t), store.NewMemory(nil)
	s := sealed.New(m, keys)
	content := random(rng, 200_000)
	put(t, s, manifest, []byte("{}"), nil)
	put(t, s, segment, content, store.Meta{"k": "v"})
	put(t, s, "other", random(rng, 200_000), store.Meta{"k": "v"})
	raw, _, err := read(t, m, segment, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	other, _, err := read(t, m, "other", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, b []byte) {
		t.Helper()
		m.Corrupt(segment, b)
		got, o, err := read(t, sealed.New(m, keys), segment, 0, -1)
		if !errors.Is(err, store.ErrDamaged) || !bytes.HasPrefix(content, got) {
			t.Errorf("%s: %d bytes, %+v, %v", what, len(got), o, err)
		}
		// A read past the end must detect truncation instead of returning no data.
		if got, _, err := read(t, sealed.New(m, keys), segment, 1<<20, 5); len(b) < len(raw) && !errors.Is(err, store.ErrDamaged) {
			t.Errorf("%s: behind the end: %d bytes, %v", what, len(got), err)
		}
	}
	for range 200 {
		b := slices.Clone(raw)
		at := rng.IntN(len(b))
		if rng.IntN(2) == 0 {
			at = rng.IntN(400) // Flip a bit in the first 400 bytes, where the age header is.
		}
		b[at] ^= 1 << rng.IntN(8)
		if at == 0 {
			// Skip the first byte. Damage there makes the object look unencrypted, and unencrypted objects are
			// tested separately below.
			continue
		}
		check("flipped a bit", b)
		check("cut off", raw[:rng.IntN(len(raw))])
	}
	head := len(raw) - 200_000 - 4*16
	for _, chunks := range []int{0, 1, 2, 3} {
		check("cut off between chunks", raw[:head+chunks*(64<<10+16)])
	}
	check("longer", append(slices.Clone(raw), 0))
	check("another object", other)
	check("not encrypted", content)
	check("empty", []byte{})
	m.Corrupt(segment, raw)
	if got, _, err := read(t, sealed.New(m, keys), segment, 0, -1); err != nil || !bytes.Equal(got, content) {
		t.Errorf("repaired: %d bytes, %v", len(got), err)
	}
}

// Metadata is encrypted. An object copied without its metadata stays readable, and metadata taken from
// another object is rejected.
func TestMeta(t *testing.T) {
	keys, m, copied := newKeys(t), store.NewMemory(nil), store.NewMemory(nil)
	s := sealed.New(m, keys)
	put(t, s, manifest, []byte("{}"), nil)
	put(t, s, segment, []byte("one"), store.Meta{"checksum": "SESAME"})
	raw, o, err := read(t, m, segment, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	for key, value := range o.Meta {
		if strings.Contains(key+value, "SESAME") || strings.Contains(key, "checksum") {
			t.Errorf("metadata can be read: %v", o.Meta)
		}
	}
	text, manifestObject, err := read(t, m, manifest, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	put(t, copied, manifest, text, manifestObject.Meta)
	put(t, copied, segment, raw, nil)
	put(t, copied, segment+"2", raw, o.Meta)
	if got, o, err := read(t, sealed.New(copied, keys), segment, 0, -1); string(got) != "one" || err != nil || len(o.Meta) != 0 {
		t.Errorf("copy: %q, %+v, %v", got, o, err)
	}
	if o, err := sealed.New(copied, keys).Stat(t.Context(), segment+"2"); !errors.Is(err, store.ErrDamaged) {
		t.Errorf("metadata of another object: %+v, %v", o, err)
	}
}

// An upload may be retried, and the retry may read the encrypted body in pieces of a different size. Every
// reading must yield the same bytes.
func TestSameBytesAgain(t *testing.T) {
	rng := seeded(t)
	content := random(rng, 300_000)
	var readings [][]byte
	put(t, sealed.New(putSpy{store.NewMemory(nil), func(b store.Body) {
		for _, size := range []int64{b.Size(), 1000, 32 << 10, 70_000, 1 + rng.Int64N(200_000)} {
			var all []byte
			for at := int64(0); at < b.Size(); at += size {
				piece, err := io.ReadAll(io.NewSectionReader(b, at, min(size, b.Size()-at)))
				if err != nil {
					t.Fatal(err)
				}
				all = append(all, piece...)
			}
			readings = append(readings, all)
		}
	}}, newKeys(t)), "a", content, nil)
	for i, r := range readings {
		if !bytes.Equal(r, readings[0]) {
			t.Errorf("reading %d differs", i)
		}
	}
	if len(readings) != 5 || bytes.Contains(readings[0], content[:100]) {
		t.Errorf("%d readings", len(readings))
	}
}

// putSpy passes the body of each Put to a callback instead of storing it.
type putSpy struct {
	*store.Memory
	onPut func(store.Body)
}

func (p putSpy) Put(_ context.Context, _ string, b store.Body, _ store.Meta) error {
	p.onPut(b)
	return nil
}

func TestKeys(t *testing.T) {
	recipient, file := newKey(t)
	other, otherFile := newKey(t)
	open := filepath.Join(t.TempDir(), "open")
	if err := errors.Join(os.WriteFile(open, []byte(readFile(t, file)), 0o600), os.Chmod(open, 0o644)); err != nil {
		t.Fatal(err)
	}
	ed, edFile := sshKey(t, "ed25519", "")
	older, olderFile := sshKey(t, "rsa", "")
	_, locked := sshKey(t, "ed25519", "passphrase")
	secret := strings.Fields(readFile(t, file))[3]
	for _, tt := range []struct {
		name       string
		recipients []string
		files      []string
		err        error
		says       string
	}{
		{"age", []string{recipient}, []string{file}, nil, ""},
		{"one of two", []string{other, recipient}, []string{file}, nil, ""},
		{"two files", []string{recipient}, []string{otherFile, file}, nil, ""},
		{"only to read", nil, []string{file}, nil, ""},
		{"SSH, Ed25519", []string{ed}, []string{edFile}, nil, ""},
		{"SSH, RSA, and age", []string{older, recipient}, []string{olderFile}, nil, ""},
		{"another key", []string{recipient}, []string{otherFile}, sealed.ErrKeyMismatch, "lsnode archive keygen -o FILE"},
		{"no private key", []string{recipient}, nil, sealed.ErrKeyMismatch, ""},
		{"a passphrase", []string{ed}, []string{locked}, sealed.ErrIdentity, "passphrase"},
		{"everybody's file", []string{recipient}, []string{open}, sealed.ErrIdentity, "0600"},
		{"a public key as private one", []string{ed}, []string{edFile + ".pub"}, sealed.ErrIdentity, ""},
		{"no file", []string{recipient}, []string{file + "x"}, os.ErrNotExist, ""},
		{"no recipient", []string{"bob"}, []string{file}, sealed.ErrRecipient, "age1…"},
		{"a misspelt recipient", []string{recipient[:60] + "x"}, []string{file}, sealed.ErrRecipient, ""},
		{"two in one", []string{recipient + "\n" + other}, []string{file}, sealed.ErrRecipient, ""},
		{"a secret", []string{secret}, []string{file}, sealed.ErrRecipient, "private key"},
	} {
		keys, err := sealed.LoadKeys(tt.recipients, tt.files)
		if !errors.Is(err, tt.err) || (err == nil) != (tt.err == nil) || err != nil && !strings.Contains(err.Error(), tt.says) {
			t.Errorf("%s: %v; want %v, %q", tt.name, err, tt.err, tt.says)
		}
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("%s: the error tells the secret", tt.name)
		}
		if err != nil || len(tt.recipients) == 0 {
			continue
		}
		s := sealed.New(store.NewMemory(nil), keys)
		put(t, s, "a", []byte("content"), nil)
		if got, _, err := read(t, s, "a", 0, -1); string(got) != "content" || err != nil {
			t.Errorf("%s: %q, %v", tt.name, got, err)
		}
	}
}

// sshKey generates an SSH key and returns the public key and the path of the private key file.
func sshKey(t *testing.T, kind, passphrase string) (public, file string) {
	t.Helper()
	var key crypto.Signer
	var err error
	if kind == "rsa" {
		key, err = rsa.GenerateKey(rand.Reader, 2048)
	} else {
		_, key, err = ed25519.GenerateKey(rand.Reader)
	}
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(key, "me here")
	if passphrase != "" {
		block, err = ssh.MarshalPrivateKeyWithPassphrase(key, "me here", []byte(passphrase))
	}
	if err != nil {
		t.Fatal(err)
	}
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil {
		t.Fatal(err)
	}
	public, file = strings.TrimSpace(string(ssh.MarshalAuthorizedKey(signer.PublicKey())))+" me here", filepath.Join(t.TempDir(), "id")
	for path, text := range map[string][]byte{file: pem.EncodeToMemory(block), file + ".pub": []byte(public + "\n")} {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return public, file
}

// FuzzGet stores arbitrary bytes as an object and reads a range of it through the encrypting store. Get may
// fail. If it succeeds, it must return part of the original plaintext or, for an object that is not
// encrypted, part of the stored bytes.
func FuzzGet(f *testing.F) {
	keys, m := newKeys(f), store.NewMemory(nil)
	put(f, sealed.New(m, keys), "a", []byte("content"), nil)
	raw, _, err := read(f, m, "a", 0, -1)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw, int64(0), int64(-1))
	f.Add(raw[:len(raw)-1], int64(3), int64(2))
	f.Add([]byte("age-encryption.org/v1\n---"), int64(0), int64(-1))
	f.Add([]byte("plain"), int64(1), int64(1))
	f.Fuzz(func(t *testing.T, b []byte, offset, length int64) {
		m := store.NewMemory(nil)
		put(t, m, "a", b, nil)
		got, _, err := read(t, sealed.New(m, keys), "a", offset, length)
		if err == nil && !bytes.Contains(b, got) && !bytes.Contains([]byte("content"), got) {
			t.Errorf("%q", got)
		}
	})
}
