package undo

import (
	"fmt"
	"strings"
	"testing"
)

// Bob is restored, edited, and then deleted on purpose, in a restore point with changes that resemble a move.
func TestUnrelatedInsertDoesNotReviveDeletedChildren(t *testing.T) {
	const users = "CREATE TABLE users(id INTEGER PRIMARY KEY, name); INSERT INTO users VALUES(1, 'ann'), (2, 'bob'), (3, 'cy');"
	const members = "CREATE TABLE children(id INTEGER PRIMARY KEY, who REFERENCES users); INSERT INTO children VALUES(1, 2);"
	const remove = "DELETE FROM children; DELETE FROM users WHERE id = 2;"
	const profiles = "CREATE TABLE children(who INTEGER PRIMARY KEY REFERENCES users, theme); INSERT INTO children VALUES(2, 'dark');"
	for name, c := range map[string]struct{ children, firstUser, meanwhile string }{
		"another user joins":         {members, "ann", "INSERT INTO children VALUES(7, 1)"},
		"another user moves":         {members, "newer", "UPDATE users SET id = 9 WHERE id = 1"},
		"the key is the reference":   {profiles, "ann", "INSERT INTO children VALUES(3, 'dark')"},
		"one insert for two deletes": {members, "edited", "DELETE FROM users WHERE id = 1; INSERT INTO users VALUES(9, 'edited')"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, users+c.children)
			o := h.mistake(remove+"DELETE FROM users WHERE id = 1", Options{})
			h.undoCompletely(o)
			h.commit("SELECT 1 | UPDATE users SET name = 'edited' WHERE id = 2")
			h.commit("UPDATE users SET name = '" + c.firstUser + "' WHERE id = 1")
			h.commit(remove + c.meanwhile)
			if script, err := h.undo(o); err == nil || !strings.Contains(script, whyDeletedAgain) {
				t.Errorf("error = %v, want a conflict for the child that was deleted again:\n%s", err, script)
			}
		})
	}
}

func TestRowsThatReferToEachOtherCanMove(t *testing.T) {
	t.Parallel()
	const add = "INSERT INTO posts VALUES(%d, NULL, '%s'), (%[1]d + 1, %[1]d, '%[2]s'), (%[1]d + 2, %[1]d + 1, '%[2]s');"
	schema := "CREATE TABLE posts(id INTEGER PRIMARY KEY AUTOINCREMENT, up REFERENCES posts, body);" + fmt.Sprintf(add, 1, "old")
	h := newHistory(t, schema)
	o := h.mistake("DELETE FROM posts", Options{})
	h.commit(fmt.Sprintf(add, 1, "new") + " | UPDATE posts SET id = id + 10, up = up + 10")
	h.undoCompletely(o)
	h.checkEquals(schema, fmt.Sprintf(add, 11, "new"))
}

// Eve gets Bob's ID and joins his team, so her membership equals his until she moves.
func TestNewerUsersMembershipIsNotTakenForTheOldOne(t *testing.T) {
	const add = "INSERT INTO users VALUES(%d, '%s'); INSERT INTO members VALUES(%[1]d, %[1]d, 'staff');"
	for name, c := range map[string]struct{ declared, appliesEarly bool }{
		"foreign key":         {declared: true},
		"user restored first": {declared: true, appliesEarly: true},
		"no foreign key":      {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			reference := ""
			if c.declared {
				reference = "REFERENCES users ON UPDATE CASCADE"
			}
			schema := "CREATE TABLE users(id INTEGER PRIMARY KEY AUTOINCREMENT, name);" +
				"CREATE TABLE members(id INTEGER PRIMARY KEY AUTOINCREMENT, who " + reference + ", team);" + fmt.Sprintf(add, 1, "bob")
			h := newHistory(t, schema)
			o := h.mistake("DELETE FROM members; DELETE FROM users", Options{Tables: []string{"users", "members"}})
			h.commit(fmt.Sprintf(add, 1, "eve") + " | UPDATE users SET id = 9; UPDATE members SET who = 9")
			if c.appliesEarly {
				h.commit("INSERT INTO users VALUES(1, 'bob')")
			}
			if script, err := h.undo(o); err == nil || !strings.Contains(script, `"members" has reused an ID`) {
				t.Fatalf("error = %v, want the advice to move the membership:\n%s", err, script)
			}
			if c.declared {
				h.commit("UPDATE members SET id = 9")
				h.undoCompletely(o)
				h.checkEquals(schema, fmt.Sprintf(add, 9, "eve"))
			}
		})
	}
}
