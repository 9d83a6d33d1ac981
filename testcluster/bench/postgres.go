package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/testcluster/ports"
)

const (
	// postgresPattern matches the servers that Debian's packages install. They are not in PATH.
	postgresPattern  = "/usr/lib/postgresql/*/bin/postgres"
	postgresStandbys = 2
)

// postgres is a PostgreSQL primary with streaming standbys. A commit returns once one standby has flushed it. All other
// settings are the defaults.
type postgres struct {
	source  string // connection string for the primary's Unix socket
	bin     string // directory of the binaries
	dir     string // holds the data directories and the sockets
	servers []*server
}

// startPostgres starts the newest installed PostgreSQL, and returns once all standbys can acknowledge commits. It returns a
// [skipError] if there is none. PostgreSQL refuses to run as root, so call [bench.dropPrivileges] first.
func (b *bench) startPostgres(ctx context.Context) (*postgres, error) {
	installed, _ := filepath.Glob(postgresPattern) // the pattern is valid
	if len(installed) == 0 {
		return nil, &skipError{"Debian's package postgresql is not installed"}
	}
	newest := slices.Max(installed)
	if err := b.noteVersion(ctx, "postgresql", newest, "--version"); err != nil {
		return nil, err
	}
	p := &postgres{bin: filepath.Dir(newest), dir: b.partPath("postgresql")}
	if err := p.start(ctx, b); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

func (p *postgres) start(ctx context.Context, b *bench) error {
	free, err := ports.Free(1 + postgresStandbys)
	if err != nil {
		return err
	}
	if err := asService(func() error { return os.Mkdir(p.dir, 0o700) }); err != nil {
		return err
	}
	login := fmt.Sprintf("port=%d user=postgres dbname=postgres", free[0])
	p.source = fmt.Sprintf("host='%s' %s", p.dir, login)
	for i, port := range free {
		data := filepath.Join(p.dir, strconv.Itoa(i))
		create := p.command("initdb", "--auth", "trust", "--username", "postgres", "--no-locale", "--pgdata", data)
		if i > 0 { // The standbys replicate over TCP, as they would from other hosts.
			create = p.command("pg_basebackup", "--dbname", "host=127.0.0.1 "+login, "--write-recovery-conf",
				"--checkpoint", "fast", "--pgdata", data)
		}
		if _, err := commandOutput(ctx, create...); err != nil {
			return err
		}
		s, err := b.serve(fmt.Sprint("postgres-", i), nil, p.command("postgres", "-D", data, "-h", "127.0.0.1",
			"-p", strconv.Itoa(port), "-k", p.dir, "-c", "synchronous_standby_names=ANY 1 (*)")...)
		if err != nil {
			return err
		}
		p.servers = append(p.servers, s)
		err = s.until(ctx, fmt.Sprintf("PostgreSQL with %d standbys", i), func() bool {
			count, err := p.query(ctx, "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'")
			return err == nil && count == strconv.Itoa(i)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// command returns the command line that runs one of PostgreSQL's binaries without root, in a directory that it can read.
func (p *postgres) command(name string, args ...string) []string {
	return slices.Concat(serviceLauncher(), []string{"env", "--chdir", p.dir, filepath.Join(p.bin, name)}, args)
}

// query runs a statement on the primary, and returns its result as text.
func (p *postgres) query(ctx context.Context, sql string) (string, error) {
	out, err := commandOutput(ctx, p.command("psql", "--no-psqlrc", "--no-align", "--tuples-only", "--command", sql, p.source)...)
	return strings.TrimSpace(out), err
}

// stop shuts all servers down immediately. After SIGKILL, they would leave their shared memory behind.
func (p *postgres) stop() {
	for _, s := range p.servers {
		s.stopWith(syscall.SIGQUIT)
	}
}
