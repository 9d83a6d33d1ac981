package chaos

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// standby is a replica of the first database that is fed only from the archive. Its reader checks that the
// data never reverts to an older state.
type standby struct {
	path     string
	restorer *testcluster.Service
	reader   *app.Child
}

// startStandby starts a replica that follows the archive, and waits until its file exists. It does nothing
// unless the cluster archives to an S3 server in the nodes' virtual network.
//
// Until the file exists, it restarts "lsnode restore" every three seconds, because that command exits if it
// cannot reach the archive before it has restored the first snapshot.
func (s *scenario) startStandby(ctx context.Context) (err error) {
	if s.store == nil || s.store.onLoopback {
		return nil
	}
	name := s.Databases[0]
	s.standby = &standby{path: filepath.Join(s.dir, "standby", name+".db")}
	if err := os.MkdirAll(filepath.Dir(s.standby.path), 0o755); err != nil {
		return err
	}
	s.standby.restorer = &testcluster.Service{
		Name: "copy that follows the archive", Argv: []string{s.opts.Binary, "restore", s.store.url(name), "-o",
			s.standby.path, "--follow"},
		Env: s3server.Env(), Space: s.Network.Hub(), LogFile: filepath.Join(s.dir, "standby.log"),
	}
	for there := false; !there; {
		s.standby.restorer.Kill()
		if err := s.standby.restorer.Start(); err != nil {
			return err
		}
		part, cancel := context.WithTimeout(ctx, 3*time.Second)
		there = testenv.Poll(part, func() bool { _, err := os.Stat(s.standby.path); return err == nil })
		cancel()
		if ctx.Err() != nil {
			return fmt.Errorf("wait for a copy that follows the archive: %w", ctx.Err())
		}
	}
	s.standby.reader, err = s.Apps.Start("reader", "--db", s.standby.path, "--looks",
		filepath.Join(s.dir, "looks-standby"), "--rate", s.rate(50), "--fresh", "50")
	return err
}

// finishStandby waits until the replica that follows the archive, if any, has the same rows as the first node.
// If ctx is done first, it records a problem in the run's history file. It then stops that replica and its
// reader. The writers must have stopped.
func (s *scenario) finishStandby(ctx context.Context) error {
	if s.standby == nil {
		return nil
	}
	want, err := oracle.Rows(ctx, s.Nodes[0].DB(s.Databases[0]))
	if err != nil {
		return err
	}
	var have map[oracle.Key]uint32
	if !testenv.Poll(ctx, func() bool {
		have, err = oracle.Rows(ctx, s.standby.path)
		return err == nil && maps.Equal(have, want)
	}) {
		s.file.Problem(fmt.Sprintf("the copy that follows the archive has %d of %d rows: %v", len(have), len(want), err))
	}
	if _, err := s.standby.reader.Finish(); err != nil {
		s.file.Problem(fmt.Sprintf("the reader of the copy that follows the archive: %v", err))
	}
	s.standby.restorer.Kill()
	return nil
}

// killStandby kills the process that keeps a replica up to date from the archive, and that replica's reader, if
// they exist.
func (s *scenario) killStandby() {
	if s.standby == nil {
		return
	}
	s.standby.restorer.Kill()
	if s.standby.reader != nil {
		s.standby.reader.Kill()
	}
}
