package app

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"
)

// TenantFile returns the path of a tenant's database under dir.
func TenantFile(dir, tenant string) string { return filepath.Join(dir, tenant, "main.sqlite3") }

// TenantRows returns the IDs in a tenant's database, including duplicates. It returns none if the database or its table
// does not exist.
func TenantRows(dir, tenant string) (ids []int64, err error) {
	defer func() {
		if isMissing(err) {
			err = nil
		}
	}()
	conn, err := Open(TenantFile(dir, tenant), Settings{Busy: 5 * time.Second})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	rows, err := conn.Query("SELECT id FROM request")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var id int64
		if err := rows.Scan(&id); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, rows.Err()
}

// tenantsHandler is a web application that has one database per tenant under the directory --db. Each request names
// its tenants and an ID in the query. The path selects the action, whatever the method:
//
//	/signup  creates the tenant and inserts the ID
//	/import  does the same in one slow transaction, in rollback-journal mode
//	/abort   starts a longer import, rolls it back and removes the tenant
//	/abandon creates the tenant, and removes it a moment later
//	/write   inserts the ID into each tenant
//	/stream  sends the start of the response, inserts the ID, and then ends the response
//	/read    responds with 404 unless each tenant has the ID
//
// A request that is executed twice inserts its ID twice.
func (r *run) tenantsHandler(w http.ResponseWriter, request *http.Request) {
	action, query := request.URL.Path, request.URL.Query()
	id, err := strconv.ParseInt(query.Get("id"), 10, 64)
	if err != nil {
		http.Error(w, "id: want a number", http.StatusBadRequest)
		return
	}
	if action == "/stream" {
		fmt.Fprintln(w, "working")
		_ = http.NewResponseController(w).Flush() // an error only means that the client has disconnected
		time.Sleep(streamPause)
	}
	for _, tenant := range query["tenant"] {
		if action != "/read" {
			err = errors.Join(err, writeTenant(action, TenantFile(r.db, tenant), id))
		} else if ids, readErr := TenantRows(r.db, tenant); readErr != nil {
			err = readErr
		} else if !slices.Contains(ids, id) {
			http.NotFound(w, request)
			return
		}
	}
	switch {
	case err == nil:
		fmt.Fprintln(w, "done")
	case action == "/stream":
		panic(http.ErrAbortHandler)
	default:
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// streamPause gives a proxy time to pass on the start of a streamed response before the commit.
const streamPause = 30 * time.Millisecond

func writeTenant(action, path string, id int64) error {
	switch action {
	case "/import":
		return importTenant(path, id, 300*time.Millisecond, "COMMIT")
	case "/abort": // lasts longer than the proxy waits for a database
		return errors.Join(importTenant(path, id, 6*time.Second, "ROLLBACK"), os.RemoveAll(filepath.Dir(path)))
	case "/abandon": // the ID is the delay in milliseconds
		err := importTenant(path, id, 0, "INSERT INTO filler VALUES(randomblob(4000000)); COMMIT")
		time.Sleep(time.Duration(id) * time.Millisecond)
		return errors.Join(err, os.RemoveAll(filepath.Dir(path)))
	}
	return insertRequest(path, id, action == "/signup")
}

// importTenant creates a database in one transaction, which keeps writing to the file until the final statement.
func importTenant(path string, id int64, duration time.Duration, final string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	conn, err := Open(path, Settings{Create: true, Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	err = conn.Exec("PRAGMA cache_size=1; BEGIN IMMEDIATE; CREATE TABLE IF NOT EXISTS filler(v); "+
		"CREATE TABLE IF NOT EXISTS request(id); INSERT INTO request VALUES(?)", id)
	for end := time.Now().Add(duration); err == nil && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		err = conn.Exec("INSERT INTO filler VALUES(randomblob(5000))")
	}
	if err == nil {
		err = conn.Exec(final)
	}
	return errors.Join(err, conn.Close())
}

func insertRequest(path string, id int64, create bool) error {
	statement := "INSERT INTO request VALUES(?)"
	if create {
		statement = "PRAGMA journal_mode=wal; CREATE TABLE IF NOT EXISTS request(id); " + statement
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
	}
	conn, err := Open(path, Settings{Create: create, Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	return errors.Join(conn.Exec(statement, id), conn.Close())
}
