// Command drivers is a test application for pure-Go SQLite drivers. These drivers cannot load the SQLite
// extension lsnode.so, so the command wraps them with package sqldriver, which waits for commits to be
// replicated.
//
//	drivers modernc|ncruces DATABASE DATADIR
//
// The command executes each line of stdin as SQL and prints the outcome. If a line starts with the word
// "transaction", the rest of the line runs in an explicit transaction. After the word "query", it runs through
// QueryRow.
package main

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	ncruces "github.com/ncruces/go-sqlite3/driver"
	_ "modernc.org/sqlite"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("want: drivers modernc|ncruces DATABASE DATADIR")
	}
	if err := run(os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func run(name, database, dataDir string) error {
	client, err := api.LocalClient(dataDir)
	if err != nil {
		return err
	}
	syncer := client.Syncer("app", 5*time.Second)
	defer syncer.Close()
	sync := func(ctx context.Context) error {
		_, err := syncer.Sync(ctx)
		return err
	}
	// Only the registered driver has the functions and hooks that a program gives to package sqlite.
	plain, err := sql.Open("sqlite", "")
	if err != nil {
		return err
	}
	defer plain.Close()
	sql.Register("modernc", sqldriver.Wrap(plain.Driver(), sync))
	sql.Register("ncruces", sqldriver.Wrap(&ncruces.SQLite{}, sync))
	db, err := sql.Open(name, "file:"+database+"?_pragma=busy_timeout(5000)")
	if err != nil {
		return err
	}
	defer db.Close()
	if err := fill(db, 4); err != nil {
		return err
	}
	fmt.Println("ready")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		word, rest, _ := strings.Cut(in.Text(), " ")
		switch word {
		case "transaction":
			err = transaction(db, rest)
		case "query":
			err = db.QueryRow(rest).Scan(new(int))
		case "SELECT":
			err = db.QueryRow(in.Text()).Scan(new(any))
		default:
			_, err = db.Exec(in.Text())
		}
		fmt.Println(answer(err))
	}
	return nil
}

// fill opens the given number of connections, reads from the database on each, and leaves them idle in the
// pool.
func fill(db *sql.DB, count int) error {
	db.SetMaxIdleConns(count)
	for range count {
		c, err := db.Conn(context.Background())
		if err != nil {
			return err
		}
		defer c.Close() // hold the connection until fill returns, so that the next iteration opens a new one
		if err := c.QueryRowContext(context.Background(), "SELECT count(*) FROM item").Scan(new(int)); err != nil {
			return err
		}
	}
	return nil
}

func transaction(db *sql.DB, query string) error {
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := tx.QueryRow("SELECT count(*) FROM item").Scan(new(int)); err != nil {
		return err
	}
	if _, err := tx.Exec(query); err != nil {
		return err
	}
	return tx.Commit()
}

func answer(err error) string {
	unconfirmed := new(sqldriver.Unconfirmed)
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &unconfirmed):
		return "unconfirmed"
	case strings.Contains(err.Error(), "readonly database"):
		return "readonly"
	}
	return strings.Join(strings.Fields(err.Error()), " ")
}
