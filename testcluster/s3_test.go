package testcluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// onS3 is a cluster that archives to a real S3 server. Its nodes usually reach the server through a proxy
// that can inject network and server faults.
type onS3 struct {
	*archived
	server *s3server.Server
	proxy  *s3server.Proxy
	// filter holds the faults that imitate another kind of store, and stay in force throughout a test.
	filter s3server.Faults
}

// prefix is the archive's key prefix in the bucket.
const prefix = "backups/cluster"

// newOnS3 creates a cluster that archives to S3 through a proxy.
func newOnS3(t *testing.T, limit time.Duration, o testcluster.Options) *onS3 {
	t.Helper()
	testenv.Extended(t, "compiles an S3 server")
	w := newWorld(t, limit, o)
	a := &onS3{server: startS3(w)}
	a.proxy = a.startProxy(w)
	a.archived = w.archiveTo(s3server.URL(a.proxy.Endpoint(), prefix), a.server.DataDir())
	a.directEndpoint = a.server.Endpoint()
	return a
}

// newArchivedByTier creates a cluster that archives to S3. In the default tier it archives to a directory instead,
// because the S3 server takes minutes to compile.
func newArchivedByTier(t *testing.T, limit time.Duration, o testcluster.Options) *archived {
	t.Helper()
	if testenv.Quick() {
		return newArchived(t, limit, o)
	}
	return newOnS3(t, limit, o).archived
}

// setS3Env sets the environment variables that clients of the test S3 servers need. It sets them for the
// whole process, because parallel tests cannot use t.Setenv.
func setS3Env() (err error) {
	for _, entry := range s3server.Env() {
		name, value, _ := strings.Cut(entry, "=")
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
}

// s3Program builds the S3 server binary and returns its path. The result is cached, because the go command
// takes seconds even if the binary is already built.
var s3Program = sync.OnceValues(func() (string, error) { return s3server.Build(context.Background(), "..") })

// startS3 starts an S3 server that is killed when the test ends.
func startS3(w *world) *s3server.Server {
	w.t.Helper()
	program, err := s3Program()
	if err != nil {
		testenv.Missing(w.t, testenv.Tools, "needs an S3 server: %v", err)
	}
	server, err := s3server.Start(w.ctx, program, filepath.Join(w.Dir, "s3"))
	testenv.Must(w.t, err)
	w.t.Cleanup(func() {
		if err := server.Kill(); err != nil {
			w.t.Error(err)
		}
	})
	return server
}

// startProxy starts a new fault-injecting proxy in front of the S3 server.
func (a *onS3) startProxy(w *world) *s3server.Proxy {
	w.t.Helper()
	p, err := s3server.StartProxy(a.server.Endpoint(), w.rng.Uint64(), nil)
	testenv.Must(w.t, err)
	w.t.Cleanup(func() {
		if err := p.Close(); err != nil {
			w.t.Error(err)
		}
	})
	return p
}

// direct returns the database's archive URL, bypassing the nodes' proxies.
func (a *archived) direct() string {
	if a.directEndpoint == "" {
		return a.url + "/" + testcluster.DatabaseName
	}
	return s3server.URL(a.directEndpoint, prefix+"/"+testcluster.DatabaseName)
}

// restored holds the output of "lsnode restore --json" and the path of the restored file.
type restored struct {
	path     string
	TXID     string    `json:"txid"`
	Epoch    string    `json:"epoch"`
	Checksum string    `json:"checksum"`
	Time     time.Time `json:"time"`
}

// restore runs "lsnode restore" on url into a new temporary file. No running node is involved.
func (a *archived) restore(url string, args ...string) (restored, error) {
	a.t.Helper()
	r := restored{path: filepath.Join(a.t.TempDir(), "restored.db")}
	out, err := a.Nodes[0].Exec(a.ctx, append([]string{"restore", url, "-o", r.path, "--json"}, args...)...)
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal([]byte(out), &r)
}

// checkArchive waits until all commits are archived and restores the database. The restored file must have the
// same pages and rows as the primary's database. It must also contain every commit that the test's applications
// have logged, except those lost in a failover. No application may write during the check.
func (a *archived) checkArchive(primary *testcluster.Node) restored {
	a.t.Helper()
	txid := a.waitArchived(primary)
	r, err := a.restore(a.direct())
	testenv.Must(a.t, err)
	want := a.digest(primary)
	got, err := a.Apps.Digest(a.ctx, r.path)
	testenv.Must(a.t, err)
	if r.TXID != txid || got.Integrity != "ok" || got.Content != want.Content || got.Checksum != want.Checksum || r.Checksum != want.Checksum {
		a.t.Fatalf("restored %s with checksum %s: %+v; %s has %s: %+v", r.TXID, r.Checksum, got, primary.Name, txid, want)
	}
	record, err := oracle.Read(a.records...)
	testenv.Must(a.t, err)
	there, err := record.Check(a.ctx, primary.DB(testcluster.DatabaseName))
	testenv.Must(a.t, err)
	found, err := record.Check(a.ctx, r.path)
	testenv.Must(a.t, err)
	if fmt.Sprint(found) != fmt.Sprint(there) {
		a.t.Errorf("against the record the restored database is %+v, that of %s %+v", found, primary.Name, there)
	}
	// Ignore commits that were lost in a failover. world.verify checks that the nodes saved them in quarantine.
	found.Missing = nil
	testenv.Must(a.t, found.Err())
	return r
}

// finishAll calls finish on each of the applications.
func (w *world) finishAll(apps map[*testcluster.Node]*app.Child) {
	w.t.Helper()
	for _, c := range apps {
		w.finish(c)
	}
}
