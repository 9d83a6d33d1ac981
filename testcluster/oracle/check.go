package oracle

import (
	"context"
	"database/sql"
	"fmt"
	"hash/crc32"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	_ "github.com/mattn/go-sqlite3" // registers the "sqlite3" driver
)

// Found is the result of comparing a database with a [Record].
type Found struct {
	Rows    int   // number of rows in the table "register", in which the test writers track their commits
	Missing []Key // rows that were committed but are absent
	Phantom []Key // rows that are present, but were never logged or were logged as rolled back
	Wrong   []Key // rows that are present with different content
	Doubted []Key // rows that are present, although the writer never learned whether the commit succeeded
	Lost    []Key // rows that are absent, and whose writer never learned whether the commit succeeded
}

// Err returns an error if the database lacks a committed row, has a row that was never committed, or has a row
// with the wrong content. If a writer never learned whether its commit succeeded, that row may be present or
// absent.
func (f Found) Err() error {
	if len(f.Missing)+len(f.Phantom)+len(f.Wrong) == 0 {
		return nil
	}
	return fmt.Errorf("%d commits missing %v, %d rows that nobody committed %v, %d with other content %v",
		len(f.Missing), firstFew(f.Missing), len(f.Phantom), firstFew(f.Phantom), len(f.Wrong), firstFew(f.Wrong))
}

func firstFew(keys []Key) []Key { return keys[:min(5, len(keys))] }

// Check compares the table "register" in the database at path with the commits that the test writers logged,
// row by row. It opens the file as an ordinary SQLite client and changes no rows.
func (r *Record) Check(ctx context.Context, path string) (Found, error) {
	rows, err := Rows(ctx, path)
	if err != nil {
		return Found{}, err
	}
	f := Found{Rows: len(rows)}
	for k, got := range rows {
		want, known := r.rows[k]
		switch {
		case !known || want.state == aborted:
			f.Phantom = append(f.Phantom, k)
		case got != want.crc:
			f.Wrong = append(f.Wrong, k)
		case want.state == doubtful:
			f.Doubted = append(f.Doubted, k)
		}
	}
	for k, want := range r.rows {
		if _, there := rows[k]; there {
			continue
		}
		switch want.state {
		case committed:
			f.Missing = append(f.Missing, k)
		case doubtful:
			f.Lost = append(f.Lost, k)
		}
	}
	for _, keys := range [][]Key{f.Missing, f.Phantom, f.Wrong, f.Doubted, f.Lost} {
		slices.SortFunc(keys, Key.Compare)
	}
	return f, nil
}

// FindIn searches the database files at the given paths for the wanted rows. It returns the keys of the rows
// that it does not find. A row counts as found only if its content matches the writer's log.
func (r *Record) FindIn(ctx context.Context, want []Key, copies []string) ([]Key, error) {
	left := slices.Clone(want)
	for _, path := range copies {
		if len(left) == 0 {
			return nil, nil
		}
		rows, err := Rows(ctx, path)
		if err != nil {
			return nil, err
		}
		left = slices.DeleteFunc(left, func(k Key) bool {
			crc, there := rows[k]
			return there && crc == r.rows[k].crc
		})
	}
	return left, nil
}

// Quarantined returns the paths of the database files under dataDir/quarantine.
func Quarantined(dataDir string) ([]string, error) {
	var paths []string
	root := filepath.Join(dataDir, "quarantine")
	err := filepath.WalkDir(root, func(path string, d os.DirEntry, err error) error {
		if os.IsNotExist(err) {
			return nil
		}
		if err == nil && d.Type().IsRegular() && strings.HasSuffix(path, ".db") {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list quarantine: %w", err)
	}
	return paths, nil
}

// Rows returns the CRC-32 of the payload of each row of the table "register" in the database at path. It
// recomputes each CRC and returns an error if the row's crc column differs. It opens the file as an ordinary
// SQLite client and changes no rows.
func Rows(ctx context.Context, path string) (rows map[Key]uint32, err error) {
	if _, err := os.Stat(path); err != nil {
		return nil, fmt.Errorf("read register: %w", err)
	}
	db, err := sql.Open("sqlite3", "file:"+(&url.URL{Path: path}).EscapedPath()+"?mode=rw&_busy_timeout=5000")
	if err != nil {
		return nil, fmt.Errorf("read register of %s: %w", path, err)
	}
	defer db.Close()
	found, err := db.QueryContext(ctx, "SELECT worker, seq, payload, crc FROM register")
	if err != nil {
		return nil, fmt.Errorf("read register of %s: %w", path, err)
	}
	defer found.Close()
	rows = map[Key]uint32{}
	for found.Next() {
		var k Key
		var payload sql.RawBytes
		var noted uint32
		if err := found.Scan(&k.Worker, &k.Seq, &payload, &noted); err != nil {
			return nil, fmt.Errorf("read register of %s: %w", path, err)
		}
		crc := Sum(payload)
		if crc != noted {
			return nil, fmt.Errorf("read register of %s: row %v holds CRC %08x of a payload with CRC %08x", path, k, noted, crc)
		}
		rows[k] = crc
	}
	if err := found.Err(); err != nil {
		return nil, fmt.Errorf("read register of %s: %w", path, err)
	}
	return rows, nil
}

// Sum returns the CRC-32 of a payload, as stored in the log and in the register table.
func Sum(payload []byte) uint32 { return crc32.ChecksumIEEE(payload) }
