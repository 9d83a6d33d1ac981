package sqldiff

import (
	"strings"
	"testing"
)

// In this schema the children's names sort before and after their parent's. Comment 9 has always been an orphan.
const blog = `CREATE TABLE posts(id INTEGER PRIMARY KEY, title UNIQUE); INSERT INTO posts VALUES(1, 'a'), (2, 'b');
	CREATE TABLE comments(id INTEGER PRIMARY KEY, post REFERENCES Posts); INSERT INTO comments VALUES(9, 99);
	CREATE TABLE quotes(title REFERENCES posts(title));
	CREATE TABLE pages(a, b, PRIMARY KEY(b, a)); INSERT INTO pages VALUES(1, 2), (2, 1);
	CREATE TABLE marks(x, y, FOREIGN KEY(x, y) REFERENCES pages);`

func TestScriptLeavesNoNewOrphans(t *testing.T) {
	for name, c := range map[string]struct{ lost, meanwhile, repair string }{
		"deleted parent": {"DELETE FROM posts WHERE id = 2", "INSERT INTO comments VALUES(1, 2)", "UPDATE comments SET post = '1' WHERE id = 1"},
		"updated parent": {"UPDATE posts SET title = 'c' WHERE id = 2", "INSERT INTO quotes VALUES('b')", "UPDATE quotes SET title = NULL"},
		"inserted child": {"INSERT INTO comments VALUES(1, 2)", "DELETE FROM posts", "INSERT INTO posts VALUES(2, 'b')"},
		"created table":  {"CREATE TABLE likes(post REFERENCES posts); INSERT INTO likes VALUES(2)", "DELETE FROM posts", "INSERT INTO posts VALUES(2, 'b')"},
		"composite key":  {"DELETE FROM pages WHERE a = 1", "INSERT INTO marks VALUES(2, 1)", "UPDATE marks SET x = 1, y = 2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			now, script, _ := threeWayDiff(t, blog, c.lost, "")
			if strings.Contains(script, ") = (") {
				t.Errorf("the script compares row values, which requires SQLite 3.15:\n%s", script)
			}
			sqlite(t, now, c.meanwhile)
			wantRejected(t, now, script)
			sqlite(t, now, c.repair+";\n"+script)
		})
	}
}

func TestUpdateOfAnotherColumnIgnoresNewOrphans(t *testing.T) {
	t.Parallel()
	now, script, _ := threeWayDiff(t, blog, "UPDATE posts SET title = 'c' WHERE id = 2", "")
	sqlite(t, now, "INSERT INTO comments VALUES(1, 77)")
	if got := sqlite(t, now, script+"SELECT title FROM posts WHERE id = 2"); got != "c" {
		t.Errorf("the title is %q, want c:\n%s", got, script)
	}
}

func TestInvalidForeignKeyDoesNotBlockTheScript(t *testing.T) {
	t.Parallel()
	now, script, _ := threeWayDiff(t, blog+"CREATE TABLE odd(a REFERENCES nowhere, b REFERENCES quotes)", "INSERT INTO odd VALUES(1, 1)", "")
	if got := sqlite(t, now, script+"SELECT count(*) FROM odd"); got != "1" || !strings.Contains(script, `to "quotes" are not checked`) {
		t.Errorf("%s rows are recovered, want 1 and a note:\n%s", got, script)
	}
}

func TestActiveTriggersFindTheParentRow(t *testing.T) {
	t.Parallel()
	const index = `CREATE VIRTUAL TABLE search USING fts4(title); INSERT INTO quotes VALUES('a'); INSERT INTO search VALUES('a');
		CREATE TRIGGER added AFTER INSERT ON comments BEGIN INSERT INTO search SELECT title FROM posts WHERE id = new.post; END;
		CREATE TRIGGER removed AFTER DELETE ON quotes BEGIN DELETE FROM search WHERE docid IN (SELECT id FROM posts WHERE title = old.title); END`
	now, script, _ := threeWayDiff(t, blog+index,
		"DELETE FROM quotes; DELETE FROM posts WHERE id = 1; INSERT INTO posts VALUES(3, 'c'); INSERT INTO comments VALUES(1, 3)", "")
	if got := sqlite(t, now, script+"SELECT group_concat(title) FROM search"); got != "c" {
		t.Errorf("the index has %q, want only c:\n%s", got, script)
	}
}
