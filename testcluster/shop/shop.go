package main

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
)

const (
	users   = 5000
	items   = 5000
	shelves = 250
	// oldOrders is the number of orders in a new shop. Each user has more than a page shows, so a page reads the same
	// number of rows however many orders a system has accepted since. Their IDs are negative, and those of clients positive.
	oldOrders = 10 * users
)

// shop implements the commands on one database.
type shop struct{ db store }

// create creates and fills the tables.
func (s shop) create() error {
	fill := func(table string, rows int, columns string) statement {
		return stmt(fmt.Sprintf("WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < %d) "+
			"INSERT INTO %s SELECT %s FROM n", rows, table, columns))
	}
	return s.db.commit(
		stmt("CREATE TABLE users(id INTEGER PRIMARY KEY, name TEXT)"),
		stmt("CREATE TABLE items(id INTEGER PRIMARY KEY, shelf INTEGER, title TEXT, stock INTEGER)"),
		stmt("CREATE TABLE orders(id INTEGER PRIMARY KEY, buyer INTEGER, item INTEGER)"),
		fill("users", users, "i, 'user ' || i"),
		fill("items", items, fmt.Sprintf("i, i %% %d, 'item ' || i, 100000", shelves)),
		fill("orders", oldOrders, fmt.Sprintf("i - %d, i %% %d, i / 7 %% %d", oldOrders, users, items)),
		stmt("CREATE INDEX by_shelf ON items(shelf, id)"),
		stmt("CREATE INDEX by_buyer ON orders(buyer, id)"))
}

// printOrders prints the ID of each order that a client has placed, one per line.
func (s shop) printOrders(w io.Writer) error {
	rows, err := s.db.query(stmt("SELECT CAST(id AS TEXT) FROM orders WHERE id > 0"))
	if err != nil {
		return err
	}
	out := bufio.NewWriter(w)
	for _, row := range rows {
		fmt.Fprintln(out, row[0])
	}
	return out.Flush()
}

// handler serves pages and orders. Each request concerns a random user and a random item.
func (s shop) handler() http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, respond func(body io.Writer, r *http.Request, user, item int) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var body bytes.Buffer
			if err := respond(&body, r, rand.IntN(users), rand.IntN(items)); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			body.WriteTo(w) // fails only if the client has left
		})
	}
	handle("GET /{$}", s.page)
	handle("POST /orders/{id}", s.order)
	return mux
}

// page runs five indexed queries.
func (s shop) page(body io.Writer, _ *http.Request, user, item int) error {
	return s.render(body,
		greeting(user),
		section{"product", 1, stmt("SELECT title, stock FROM items WHERE id = $1", item)},
		section{"shelf", 10, stmt("SELECT id, title FROM items WHERE shelf = $1 ORDER BY id LIMIT 10", item%shelves)},
		section{"items on the shelf", 1, stmt("SELECT count(*) FROM items WHERE shelf = $1", item%shelves)},
		section{"recent orders", 5, stmt("SELECT item FROM orders WHERE buyer = $1 ORDER BY id DESC LIMIT 5", user)})
}

// order runs one query, and a transaction of two statements. The client chooses the order's ID.
func (s shop) order(body io.Writer, r *http.Request, user, item int) error {
	id, err := strconv.Atoi(r.PathValue("id"))
	if err != nil {
		return err
	}
	if err := s.render(body, greeting(user)); err != nil {
		return err
	}
	err = s.db.commit(
		stmt("INSERT INTO orders(id, buyer, item) VALUES($1, $2, $3)", id, user, item),
		stmt("UPDATE items SET stock = stock - 1 WHERE id = $1", item))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(body, "order %d confirmed\n", id)
	return err
}

// section is the part of a response that one query fills.
type section struct {
	title string
	rows  int // any other number of rows is an error, so that no system can be faster by returning less
	query statement
}

func greeting(user int) section {
	return section{"user", 1, stmt("SELECT name FROM users WHERE id = $1", user)}
}

// render runs the queries one after another, as an ORM would, and prints a line for each.
func (s shop) render(body io.Writer, sections ...section) error {
	for _, one := range sections {
		rows, err := s.db.query(one.query)
		if err != nil {
			return fmt.Errorf("query %s: %w", one.title, err)
		}
		if len(rows) != one.rows {
			return fmt.Errorf("query %s: got %d rows, want %d", one.title, len(rows), one.rows)
		}
		fmt.Fprintf(body, "%s: %v\n", one.title, rows)
	}
	return nil
}
