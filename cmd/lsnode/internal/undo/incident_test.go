package undo

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// blog is a schema as frameworks create it. Its view "content" identifies rows by name, because a row that was inserted
// after a deletion can get another ID than it would have without the deletion.
const blog = `
CREATE TABLE users(id ROWKEY, name UNIQUE, counter DEFAULT 0);
CREATE TABLE posts(id ROWKEY, name, owner REFERENCES users CASCADES, title DEFAULT 'title', views DEFAULT 0, updated_at);
CREATE TABLE comments(id ROWKEY, name, post REFERENCES posts CASCADES);
CREATE TABLE labels(post REFERENCES posts CASCADES, label, UNIQUE(post, label));
CREATE VIRTUAL TABLE search USING fts4(words);
CREATE TRIGGER added AFTER INSERT ON comments BEGIN
	INSERT INTO search(docid, words) SELECT new.id, name || ' ' || new.name FROM posts WHERE id = new.post; END;
CREATE TRIGGER moved AFTER UPDATE OF id ON comments BEGIN UPDATE search SET docid = new.id WHERE docid = old.id; END;
CREATE TRIGGER removed AFTER DELETE ON comments BEGIN DELETE FROM search WHERE docid = old.id; END;
CREATE VIEW content AS
	SELECT json_array(name, counter) FROM users UNION ALL
	SELECT json_array(p.name, u.name, title, views, nullif(updated_at, 'mistake')) FROM posts p LEFT JOIN users u ON u.id = owner UNION ALL
	SELECT json_array(c.name, p.name) FROM comments c LEFT JOIN posts p ON p.id = post UNION ALL
	SELECT json_array(label, name) FROM labels LEFT JOIN posts ON id = post UNION ALL
	SELECT json_array(words, name) FROM search LEFT JOIN comments ON id = docid ORDER BY 1;`

// incident is a random mistake in a blog.
type incident struct {
	steps   []string
	o       Options
	remains string // the innocent part of the steps
	traffic string // a later write to rows that the mistake did not delete
	advised bool   // the flags are not enough, so undo may have to print another command
}

// signUp returns statements that add a user with a post, comments and labels.
func (g *generator) signUp(prefix string, reuseIDs bool) string {
	id := func() string {
		if g.next++; reuseIDs {
			return "NULL"
		}
		return fmt.Sprint(g.next)
	}
	name := fmt.Sprintf("'%s%d'", prefix, g.next)
	script := fmt.Sprintf("INSERT INTO users(id, name) VALUES(%s, %s);", id(), name)
	script += fmt.Sprintf("INSERT INTO posts(id, name, owner) VALUES(%s, %s, last_insert_rowid());", id(), name)
	for i := range 1 + g.IntN(3) {
		script += fmt.Sprintf("INSERT INTO comments SELECT %s, name || '.%d', id FROM posts WHERE name = %s;", id(), i, name)
		script += fmt.Sprintf("INSERT INTO labels SELECT id, %d FROM posts WHERE name = %s;", i, name)
	}
	return script
}

// incidents returns one incident of each kind. User N owns post N, and only the reset deletes user 1.
func (g *generator) incidents() []incident {
	victims := g.pick(" = 3", " = 5", " > 1", " > 3")
	const visit = "UPDATE posts SET views = views + 1, updated_at = 'later' WHERE id = 1"
	count := "UPDATE users SET counter = counter - 1 WHERE id" + victims
	slowly := []string{"DELETE FROM labels WHERE post" + victims, "DELETE FROM comments WHERE id % 2 AND post" + victims,
		"DELETE FROM posts WHERE id" + victims, "DELETE FROM users WHERE id" + victims}
	retitle := "UPDATE posts SET title = title || '?', updated_at = 'mistake'"
	return []incident{
		{steps: slowly, traffic: visit},
		{steps: slowly, o: Options{LookBack: true}, traffic: visit, advised: true},
		{steps: append(slowly[:3:3], count), remains: count, traffic: visit},
		{steps: []string{slowly[0], "DELETE FROM labels"}, traffic: visit},
		{steps: []string{retitle, retitle}, o: updates, traffic: visit, advised: true},
		{steps: []string{retitle, slowly[2]}, o: Options{Updates: true, Columns: []string{"title"}}, traffic: visit},
		{steps: []string{"DELETE FROM users; DELETE FROM sqlite_sequence; INSERT INTO users(name) VALUES('seed')"}, advised: true},
	}
}

// Status 0 must mean that the database is as if the mistake had never happened. Otherwise the advice must lead there.
func TestIncidentIsUndoneByFollowingTheAdvice(t *testing.T) {
	testenv.Extended(t, "builds many archives")
	t.Parallel()
	seed := testenv.Seed(t)
	for round := range testenv.ByTier(7, 21, 700) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			g := &generator{Rand: rand.New(rand.NewPCG(seed, uint64(round)))}
			schema := strings.NewReplacer("ROWKEY", "INTEGER PRIMARY KEY"+g.pick("", "", " AUTOINCREMENT"),
				"CASCADES", "ON DELETE CASCADE ON UPDATE CASCADE").Replace(blog) + "CREATE TABLE jobs(id INTEGER PRIMARY KEY AUTOINCREMENT);"
			for range 5 {
				schema += g.signUp("old", true)
			}
			kinds := g.incidents()
			c := kinds[round%len(kinds)]
			mistake := "INSERT INTO jobs DEFAULT VALUES"
			for _, step := range c.steps {
				mistake += g.pick("; ", " | ") + step
			}
			reuseIDs := g.IntN(2) == 0
			later := g.signUp("new", reuseIDs) + g.pick("", " | ") + g.signUp("new", reuseIDs) + c.traffic
			t.Logf("mistake: %s\nlater: %s", mistake, later)

			h := newHistory(t, schema)
			o := h.mistake(mistake, c.o)
			h.commit(later)
			if c.advised || reuseIDs {
				o = g.followAdvice(h, o)
			}
			h.undoCompletely(o)
			const content = "SELECT * FROM content"
			if got, want := query(t, h.DB, content), query(t, reference(t, schema, c.remains, later), content); !slices.Equal(got, want) {
				t.Errorf("the database lacks %q, and should not have %q", without(want, got), without(got, want))
			}
			h.checkSecondUndo(o)
		})
	}
}

// followAdvice does what undo says until its status is 0. Like an operator, it sometimes applies incomplete SQL first.
func (g *generator) followAdvice(h *history, o Options) Options {
	for range 5 {
		script, err := h.undo(o)
		if err == nil {
			break
		}
		if g.IntN(2) == 0 {
			h.apply(script)
			h.commit("SELECT 1")
		}
		if !strings.Contains(script, "move that row and all references to it to an unused ID") {
			o = h.advised(script, err)
			continue
		}
		for _, table := range []string{"users", "posts", "comments"} {
			h.commit("UPDATE " + table + " SET id = id + 1000 WHERE name LIKE 'new%'")
		}
	}
	return o
}
