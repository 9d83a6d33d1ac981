package orm

import (
	"context"
	"database/sql"
	"fmt"
	"testing/fstest"
	"time"

	"github.com/golang-migrate/migrate/v4"
	"github.com/golang-migrate/migrate/v4/database/sqlite3"
	"github.com/golang-migrate/migrate/v4/source/iofs"
	"github.com/pressly/goose/v3"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

var migrations = []string{
	`CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT NOT NULL UNIQUE);
	CREATE TABLE totals (id INTEGER PRIMARY KEY, notes INTEGER NOT NULL);
	INSERT INTO totals VALUES (1, 0);`,

	`ALTER TABLE notes ADD COLUMN length INTEGER;
	UPDATE notes SET length = length(text);`,
}

// migrators describes each migration library, as docs/go.md does.
var migrators = map[string]struct {
	versionQuery string // returns a version that does not count an incomplete migration
	up           func(ctx context.Context, pool *sql.DB, steps []string) error
}{
	"goose":          {"SELECT max(version_id) FROM goose_db_version", upWithGoose},
	"golang-migrate": {"SELECT version - dirty FROM schema_migrations", upWithGolangMigrate},
}

// awaitSchema returns once the local database has at least the service's version. It migrates only on the primary, where
// no attempt may fail.
func awaitSchema(ctx context.Context, running *node.Running, pool *sql.DB, s settings) error {
	migrator := migrators[s.Migrator]
	for {
		var version int
		err := pool.QueryRowContext(ctx, migrator.versionQuery).Scan(&version) // fails before the first migration
		if err == nil && version >= s.Version {
			return nil
		}
		if running.Status(ctx).Role == api.RolePrimary {
			return migrator.up(ctx, pool, migrations[:s.Version])
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func upWithGoose(ctx context.Context, pool *sql.DB, steps []string) error {
	files := fstest.MapFS{}
	for i, statements := range steps {
		files[fmt.Sprintf("%d_notes.sql", i+1)] = &fstest.MapFile{Data: []byte("-- +goose Up\n" + statements)}
	}
	provider, err := goose.NewProvider(goose.DialectSQLite3, pool, files)
	if err != nil {
		return err
	}
	_, err = provider.Up(ctx)
	return err
}

// upWithGolangMigrate does not close the migrator, because that would close the pool.
func upWithGolangMigrate(_ context.Context, pool *sql.DB, steps []string) error {
	files := fstest.MapFS{}
	for i, statements := range steps {
		files[fmt.Sprintf("%d_notes.up.sql", i+1)] = &fstest.MapFile{Data: []byte(statements)}
	}
	source, err := iofs.New(files, ".")
	if err != nil {
		return err
	}
	database, err := sqlite3.WithInstance(pool, &sqlite3.Config{})
	if err != nil {
		return err
	}
	m, err := migrate.NewWithInstance("iofs", source, "sqlite3", database)
	if err != nil {
		return err
	}
	return m.Up()
}
