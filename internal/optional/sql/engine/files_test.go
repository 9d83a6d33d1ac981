package engine

import (
	"database/sql"
	"errors"
)

// makeWAL creates an empty database in WAL mode.
func makeWAL(path string) error {
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		return err
	}
	_, err = db.Exec("PRAGMA journal_mode = WAL; CREATE TABLE made(x); DROP TABLE made")
	return errors.Join(err, db.Close())
}
