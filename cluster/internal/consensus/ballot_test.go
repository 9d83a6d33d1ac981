package consensus

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// vote stores a term and a vote through the same calls that Raft uses.
func vote(t *testing.T, b *ballots, term uint64, candidate string) {
	t.Helper()
	for key, value := range map[string]uint64{keyTerm: term, keyVoteTerm: term} {
		if err := b.SetUint64([]byte(key), value); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Set([]byte(keyCandidate), []byte(candidate)); err != nil {
		t.Fatal(err)
	}
}

func openBoth(t *testing.T, dir string) (*ballots, *raftboltdb.BoltStore) {
	t.Helper()
	store, err := openStore(dir, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() }) // the test may already have closed the store
	b, err := openBallots(dir, store)
	if err != nil {
		t.Fatal(err)
	}
	return b, store
}

func expectBallot(t *testing.T, b *ballots, term, voteTerm uint64, candidate string) {
	t.Helper()
	gotTerm, err1 := b.GetUint64([]byte(keyTerm))
	gotVote, err2 := b.GetUint64([]byte(keyVoteTerm))
	got, err3 := b.Get([]byte(keyCandidate))
	if gotTerm != term || gotVote != voteTerm || string(got) != candidate || err1 != nil || err2 != nil || err3 != nil {
		t.Errorf("term %d, vote for %q in %d (%v, %v, %v); want %d, %q in %d", gotTerm, got, gotVote, err1, err2, err3, term, candidate, voteTerm)
	}
}

// overwrite replaces a file's content with text of the same length. [os.WriteFile] would truncate the file
// first, which makes some file systems wait for the disk.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// A crash in the middle of writing the ballot file, which holds Raft's term and vote, leaves either the
// previous vote or the new one.
func TestTornBallot(t *testing.T) {
	dir := t.TempDir()
	b, _ := openBoth(t, dir)
	for term := uint64(1); term < 5; term++ {
		vote(t, b, term, strings.Repeat("n", int(term)))
		if err := b.SetUint64([]byte(keyTerm), term+1); err != nil {
			t.Fatal(err)
		}
		before, err := os.ReadFile(b.path)
		if err != nil {
			t.Fatal(err)
		}
		next := b.current
		next.VoteTerm, next.Candidate = term+1, []byte("somebody else")
		if err := b.write(next); err != nil {
			t.Fatal(err)
		}
		after, err := os.ReadFile(b.path)
		if err != nil {
			t.Fatal(err)
		}
		for cut := 0; cut <= len(after); cut += 7 {
			if err := overwrite(b.path, append(bytes.Clone(after[:cut]), before[cut:]...)); err != nil {
				t.Fatal(err)
			}
			again, err := openBallots(dir, b.store)
			if err != nil {
				t.Fatal(err)
			}
			if got := again.current; got.Term != term+1 || got.VoteTerm != term && got.VoteTerm != term+1 {
				t.Fatalf("cut at %d: %+v", cut, got)
			}
		}
		if err := os.WriteFile(b.path, before, 0o600); err != nil {
			t.Fatal(err)
		}
		if b, err = openBallots(dir, b.store); err != nil {
			t.Fatal(err)
		}
		expectBallot(t, b, term+1, term, strings.Repeat("n", int(term)))
	}
}

// "lsnode recover" stores its raised term in the log store, and so did the first releases with every vote.
func TestNewerBallotInTheLogStoreTakesPrecedence(t *testing.T) {
	dir := t.TempDir()
	_, store := openBoth(t, dir)
	storeVote := func(term uint64, candidate string) {
		for _, key := range []string{keyTerm, keyVoteTerm} {
			if err := store.SetUint64([]byte(key), term); err != nil {
				t.Fatal(err)
			}
		}
		if err := store.Set([]byte(keyCandidate), []byte(candidate)); err != nil {
			t.Fatal(err)
		}
	}
	reopen := func() *ballots {
		b, err := openBallots(dir, store)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	storeVote(3, "a")
	b := reopen()
	expectBallot(t, b, 3, 3, "a")
	vote(t, b, 4, "b")
	expectBallot(t, reopen(), 4, 4, "b")
	storeVote(5, "c")
	expectBallot(t, reopen(), 5, 5, "c")

	// The term and the vote are compared separately.
	if err := reopen().SetUint64([]byte(keyTerm), 9); err != nil {
		t.Fatal(err)
	}
	storeVote(7, "d")
	expectBallot(t, reopen(), 9, 7, "d")
}

func TestBadBallots(t *testing.T) {
	for text, want := range map[string]string{"": "damaged", "{}": "damaged", `{"version":2}`: "upgrade this node"} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, ballotFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		store, err := openStore(dir, false)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := openBallots(dir, store); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}
}
