package chaos

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// s3Down is the name of the fault that makes the S3 server unavailable.
const s3Down = "s3-down"

// storeAddress is where the S3 server listens in the nodes' virtual network. Two-host clusters use a loopback
// address instead.
const storeAddress = testcluster.HubAddress + ":9000"

// store is the S3 server that the cluster archives to.
type store struct {
	service    int               // index in scenario.services
	address    string            // listen address
	onLoopback bool              // The server listens on the test machine's loopback, not in the nodes' virtual network.
	proxies    []*s3server.Proxy // fault-injecting proxies, one per node in node order; empty unless onLoopback is set
}

// url returns the archive URL of a database, or of the whole archive if database is empty.
func (s *store) url(database string) string {
	endpoint := "http://" + s.address
	if s.onLoopback {
		endpoint = s.proxies[0].Endpoint()
	}
	return s3server.URL(endpoint, filepath.Join("cluster", database))
}

// withArchive makes the cluster archive to its own S3 server, in a process that can be killed.
func (u *setup) withArchive(o Options) {
	dir := filepath.Join(u.dir, "store")
	u.err = s3server.MakeBucket(dir)
	u.store = &store{service: len(u.services), address: storeAddress}
	u.services = append(u.services, testcluster.Service{
		Name: "S3 server", Argv: s3server.Argv(o.S3, storeAddress, dir),
	})
	u.Args = append(u.Args, "--archive", u.store.url(""))
	u.Env = append(u.Env, s3server.Env()...)
}

// awaitStore waits until the S3 server, if any, is reachable.
func (s *scenario) awaitStore(ctx context.Context) error {
	if s.store == nil {
		return nil
	}
	return s.services[s.store.service].Await(ctx, s.store.address)
}

// storeDown kills or suspends the S3 server while writes continue, and may also kill the primary or a
// follower. Once the server is back, the archive must catch up.
func (a *injector) storeDown() error {
	server := a.services[a.store.service]
	dead := a.rng.IntN(3) > 0
	if dead {
		a.recordFault("SIGKILL of the S3 server", nil, false)
		server.Kill()
	} else {
		a.recordFault("SIGSTOP of the S3 server", nil, false)
		server.Pause()
	}
	back := func() error {
		if !dead {
			server.Resume()
			return nil
		}
		return errors.Join(server.Start(), a.awaitStore(a.ctx))
	}
	if err := a.whileStoreIsDown(); err != nil {
		return errors.Join(fmt.Errorf("without the archive's store: %w", err), back())
	}
	if err := back(); err != nil {
		return err
	}
	for _, name := range a.Databases {
		if err := a.awaitArchived(a.ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (a *injector) whileStoreIsDown() error {
	if err := a.visitors.observeCalm(a.ctx); err != nil { // a majority does not need the archive
		return err
	}
	for range 3 + a.rng.IntN(8) {
		if err := a.awaitWrites(a.ctx); err != nil {
			return err
		}
		if err := a.pause(50*time.Millisecond, 300*time.Millisecond); err != nil {
			return err
		}
	}
	switch a.rng.IntN(3) {
	case 0:
		return a.killPrimary()
	case 1:
		return a.killFollower()
	}
	return nil
}

// awaitArchived waits until the archive has every commit that the primary has now.
func (s *scenario) awaitArchived(ctx context.Context, database string) error {
	n, err := s.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	now, err := n.Status(ctx)
	if err != nil {
		return err
	}
	want := now.Database(database).TXID
	for {
		if n, err = s.WaitPrimary(ctx); err != nil {
			return fmt.Errorf("wait until commit %s of %s is archived: %w", want, database, err)
		}
		now, err = n.Status(ctx)
		if err == nil && now.Archived(database).TXID >= want && now.Archive.State == "ok" {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until commit %s of %s is archived: %w; last: %+v, %w", want, database, ctx.Err(),
				now.Archive, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// compareAndRestore waits until all replicas of a database are equal and returns their digests. If there is an
// archive, it also restores the database from the archive.
//
// It starts over if the replicas' checksum changed during the restore. That can happen without application
// writes, because a new primary changes SQLite's schema cookie in the first page after a failover.
func (s *scenario) compareAndRestore(ctx context.Context, database string) (map[*testcluster.Node]app.Digest, error) {
	holders := &testcluster.Cluster{Options: s.Options, Nodes: s.holders(database)}
	for {
		found, err := holders.CompareDatabase(ctx, database)
		if err != nil || s.store == nil {
			return found, err
		}
		if err := s.restore(ctx, database); err != nil {
			return found, err
		}
		again, err := holders.CompareDatabase(ctx, database)
		if err != nil || again[s.Nodes[0]].Checksum == found[s.Nodes[0]].Checksum {
			return found, err
		}
	}
}

// restoredPath returns the path that a database is restored to.
func (s *scenario) restoredPath(database string) string {
	return filepath.Join(s.dir, "restored-"+database+".db")
}

// restore waits for the archive to catch up and then restores a database.
func (s *scenario) restore(ctx context.Context, database string) error {
	if err := s.awaitArchived(ctx, database); err != nil {
		return err
	}
	_, err := s.Nodes[0].Exec(ctx, "restore", s.store.url(database), "-o", s.restoredPath(database), "--force")
	return err
}

// collectRestored adds the content of the database that was restored from the archive to the run's history
// file. It does nothing if there is no archive.
func (s *scenario) collectRestored(ctx context.Context, database string) error {
	if s.store == nil {
		return nil
	}
	digest, err := s.Apps.Digest(ctx, s.restoredPath(database))
	if err != nil {
		return err
	}
	rows, err := oracle.Rows(ctx, s.restoredPath(database))
	if err != nil {
		return err
	}
	_, crcs, err := s.recordedCommits(database)
	if err != nil {
		return err
	}
	c := history.Copy{Node: s.Nodes[0].Name, Database: database, Restored: true, Checksum: digest.Checksum,
		Content: digest.Content}
	c.SetRows(rows, crcs)
	s.file.Copy(c)
	return nil
}
