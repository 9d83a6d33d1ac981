// Command shop is the web application of the benchmark "site". It runs the same statements on SQLite, PostgreSQL and
// rqlite.
//
//	shop KIND SOURCE create          create and fill the tables
//	shop KIND SOURCE serve ADDRESS   serve GET / and POST /orders/ID
//	shop KIND SOURCE orders          print the IDs of the orders that clients have placed
//
// KIND is sqlite, postgresql or rqlite. SOURCE is the database's path, connection string or URL.
package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
)

var errUsage = errors.New("usage: shop sqlite|postgresql|rqlite SOURCE create|orders|serve ADDRESS")

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "shop:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 3 {
		return errUsage
	}
	db, err := openStore(args[0], args[1])
	if err != nil {
		return err
	}
	s := shop{db}
	switch command, rest := args[2], args[3:]; {
	case command == "create" && len(rest) == 0:
		return s.create()
	case command == "orders" && len(rest) == 0:
		return s.printOrders(os.Stdout)
	case command == "serve" && len(rest) == 1:
		return http.ListenAndServe(rest[0], s.handler())
	}
	return errUsage
}
