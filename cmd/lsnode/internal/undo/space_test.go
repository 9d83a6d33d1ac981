package undo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// tempFile returns the path of one of a running undo's files, or "" if that file does not exist.
func tempFile(o Options, name string) string {
	if paths, _ := filepath.Glob(filepath.Join(o.Dir, "*", name)); len(paths) > 0 {
		return paths[0]
	}
	return ""
}

// A damaged scratch database stands in for a full disk.
func TestLookBackToleratesAFailedScratchDatabase(t *testing.T) {
	t.Parallel()
	h := newHistory(t, shop)
	o := h.mistake(deleteItem2+" | "+delete2, single)
	o.Dir = t.TempDir()
	o.Progress = func(restore.Progress) {
		if tempFile(o, "earlier.db") != "" {
			testenv.Must(t, os.Truncate(tempFile(o, "entries.db"), 0))
		}
	}
	script, err := h.undo(o)
	if err != nil || strings.Count(script, "could not be checked") != 1 {
		t.Fatalf("error = %v, want only a note about the failed check:\n%s", err, script)
	}
	h.apply(script)
	h.checkEquals(shop, deleteItem2)
}

const (
	forum = `CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO users VALUES(1), (2);
		CREATE TABLE posts(id INTEGER PRIMARY KEY AUTOINCREMENT, author REFERENCES users, body);
		INSERT INTO posts VALUES(1, 1, 'a'), (2, 2, 'b');
		CREATE TABLE comments(id INTEGER PRIMARY KEY, post REFERENCES posts ON DELETE CASCADE, body);
		INSERT INTO comments VALUES(2, 2, NULL);`
	deleteAuthor2 = "DELETE FROM posts WHERE author = 2; DELETE FROM users WHERE id = 2"
	addManyPosts  = "WITH c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 10000) INSERT INTO posts(author) SELECT 1 FROM c"
)

// checkFewEntries runs an undo, and checks that its entries take little space.
func (h *history) checkFewEntries(o Options) {
	h.t.Helper()
	const limit = 100_000
	kept := filepath.Join(h.t.TempDir(), "entries.db")
	o.Dir = h.t.TempDir()
	o.Progress = func(restore.Progress) {
		_ = os.Link(tempFile(o, "entries.db"), kept) // succeeds once, when the file exists
	}
	if script, err := h.undo(o); script == "" {
		h.t.Fatal(err)
	}
	info, err := os.Stat(kept)
	testenv.Must(h.t, err)
	if info.Size() > limit {
		h.t.Errorf("the entries take %d bytes, want at most %d", info.Size(), limit)
	}
}

func TestLookBackStoresOnlyRelevantRowsAndColumns(t *testing.T) {
	for name, earlier := range map[string]string{
		"children of another parent": addManyPosts + " | DELETE FROM posts WHERE author = 1",
		"large grandchild":           "INSERT INTO comments VALUES(1, 1, zeroblob(500000)) | DELETE FROM comments WHERE id = 1",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, forum)
			h.commit(earlier)
			h.checkFewEntries(h.mistake(deleteAuthor2, single))
		})
	}
}

func TestLookBackFindsReferencesOfEveryType(t *testing.T) {
	for key, reference := range map[string]string{"7": "'7'", "'7'": "7", "'a'": "'a'", "x'00ff'": "x'00ff'", "1.5": "1.5"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, `CREATE TABLE p(id INTEGER PRIMARY KEY, code NUMERIC UNIQUE); INSERT INTO p VALUES(1, `+key+`);
				CREATE TABLE c(id INTEGER PRIMARY KEY, p REFERENCES p(code), code UNIQUE); INSERT INTO c VALUES(1, `+reference+`, 'c');
				CREATE TABLE g(id INTEGER PRIMARY KEY, c REFERENCES c(code)); INSERT INTO g VALUES(1, 'c')`)
			script, _ := h.undo(h.mistake("DELETE FROM g | DELETE FROM c | DELETE FROM p", single))
			if !says(script, "earlier c 1 lost") || !says(script, "earlier g 1 lost") {
				t.Errorf("the child and grandchild are not reported:\n%s", script)
			}
		})
	}
}

func TestRepeatedUndoDoesNotStoreUnrelatedInserts(t *testing.T) {
	t.Parallel()
	h := newHistory(t, forum)
	o := h.mistake(deleteAuthor2, Options{})
	h.undoCompletely(o)
	h.commit(addManyPosts + " | DELETE FROM posts WHERE id = 2 | " + addManyPosts)
	h.checkFewEntries(o)
}
