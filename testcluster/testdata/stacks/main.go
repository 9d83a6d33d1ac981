// This test application accesses a database through github.com/mattn/go-sqlite3. It executes each line of
// stdin as SQL and prints the outcome.
package main

import (
	"bufio"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/mattn/go-sqlite3"
)

func open() (*sql.DB, error) {
	// The test replaces the marker below with the first Go code block of docs/extension.md.
	//
	// SNIPPET go 0
	return db, err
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

func answer(db *sql.DB, line string) string {
	word, rest, _ := strings.Cut(line, " ")
	var err error
	if word == "transaction" {
		err = transaction(db, rest)
	} else {
		_, err = db.Exec(line)
	}
	var (
		wrong sqlite3.Error
		why   sql.NullString
	)
	switch {
	case err == nil:
		return "ok"
	case errors.As(err, &wrong) && wrong.Code == sqlite3.ErrReadonly:
		return "readonly"
	case wrong.Code == 28:
		return "unconfirmed"
	case wrong.Code == 1 && db.QueryRow("SELECT lsnode_error()").Scan(&why) == nil && why.Valid:
		return "unconfirmed"
	}
	return err.Error()
}

func main() {
	db, err := open()
	if err != nil {
		panic(err)
	}
	db.SetMaxOpenConns(1)
	fmt.Println("ready")
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		fmt.Println(answer(db, in.Text()))
	}
}
