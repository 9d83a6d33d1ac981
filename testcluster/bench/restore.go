package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// awsEnv is the environment for clients of the S3 server. It clears AWS_CA_BUNDLE, which Litestream cannot
// handle and which the plain-HTTP server does not need.
var awsEnv = append(s3server.Env(), "AWS_CA_BUNDLE=",
	"LITESTREAM_ACCESS_KEY_ID="+s3server.AccessKey, "LITESTREAM_SECRET_ACCESS_KEY="+s3server.SecretKey)

// restore times `lsnode restore` and `litestream restore`. Each tool restores its own archive from a real S3
// server. An archive holds a snapshot and the commits made after it.
func (b *bench) restore(ctx context.Context) error {
	if why := b.lacks("restore", "-o"); why != "" {
		return &skipError{why}
	}
	if why := b.lacks("run", "--archive"); why != "" {
		return &skipError{why}
	}
	endpoint, stop, err := b.s3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	c, err := b.cluster("cluster", testcluster.Options{Size: 1,
		Args: []string{"--archive", s3server.URL(endpoint, "lsnode")}})
	if err != nil {
		return err
	}
	defer c.Close()
	c.Nodes[0].Env = awsEnv
	if err := b.fill(firstDB(c), b.SizeMB*mega); err != nil {
		return err
	}
	if err := b.startFirst(ctx, c); err != nil {
		return err
	}
	litestreamed, err := b.archiveWithLitestream(ctx, endpoint)
	if err != nil {
		return err
	}
	if err := b.archive(ctx, c); err != nil {
		return err
	}
	program, err := b.litestream(ctx)
	if err != nil {
		return err
	}
	names := []string{"litestream", "lsnode", "cp", "cp and sync"}
	commands := [][]string{
		{program, "restore", "-o", b.partPath("restored.db"), litestreamed},
		{b.binary, "restore", s3server.URL(endpoint, "lsnode/"+testcluster.DatabaseName), "-o", b.partPath("restored.db")},
		{"cp", b.partPath("litestream/bank.db"), b.partPath("restored.db")},
		{"sh", "-c", `cp "$0" "$1" && sync "$1"`, b.partPath("litestream/bank.db"), b.partPath("restored.db")},
	}
	var took, peaks [5][]float64
	err = b.rounds(len(took), func(round, i int) error {
		if i == len(commands) {
			seconds, err := download(ctx, s3server.URL(endpoint, "lsnode"))
			took[i] = append(took[i], seconds)
			return err
		}
		seconds, peak, err := b.restoreOnce(ctx, commands[i])
		took[i], peaks[i] = append(took[i], seconds), append(peaks[i], float64(peak)/mega)
		logf("restore: round %d, %s: %.2f s, %d MB of memory", round+1, names[i], seconds, peak/mega)
		return err
	})
	if err != nil {
		return err
	}
	b.addRestores(took, peaks)
	return nil
}

// addRestores reports the restore results. The array indexes are 0 for Litestream, 1 for lsnode, 2 for cp,
// 3 for cp with sync, and 4 for the download alone.
func (b *bench) addRestores(took, peaks [5][]float64) {
	restore := fmt.Sprintf("restore of %d MB from S3", b.SizeMB)
	b.add(medianFigure("litestream "+restore, "s", took[0]))
	b.add(medianFigure("lsnode "+restore, "s", took[1]))
	b.add(ratioFigure(restore+", lsnode ÷ litestream", took[1], took[0], atMost("ratio", 0.45)))
	b.add(ratioFigure(restore+", lsnode ÷ cp", took[1], took[2], atMost("ratio", 5)))
	b.add(medianFigure("cp of the database", "s", took[2]))
	b.add(medianFigure("the disk alone: cp and sync", "s", took[3]))
	b.add(medianFigure("the network alone: download of the archive", "s", took[4]))
	b.add(medianFigure("memory of litestream restore", "MB", peaks[0]))
	b.add(medianFigure("memory of lsnode restore", "MB", peaks[1], atMost("max", 128)))
}

// download returns the seconds it takes to read and discard every object in the store at url.
func download(ctx context.Context, url string) (float64, error) {
	for _, setting := range s3server.Env() {
		name, value, _ := strings.Cut(setting, "=")
		if err := os.Setenv(name, value); err != nil {
			return 0, err
		}
	}
	st, err := open.Open(ctx, url, open.Options{})
	if err != nil {
		return 0, err
	}
	begun := time.Now()
	for object, err := range st.List(ctx, "", "", false) {
		if err != nil {
			return 0, err
		}
		body, _, err := st.Get(ctx, object.Key, 0, -1)
		if errors.Is(err, store.ErrNotFound) { // removed by compaction since the listing
			continue
		} else if err != nil {
			return 0, err
		}
		_, err = io.Copy(io.Discard, body)
		if err := errors.Join(err, body.Close()); err != nil {
			return 0, err
		}
	}
	return time.Since(begun).Seconds(), nil
}

// archive takes a snapshot, commits more rows, and waits until lsnode has archived them.
func (b *bench) archive(ctx context.Context, c *testcluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	n := c.Nodes[0]
	if _, err := n.Run(ctx, "snapshot", testcluster.DatabaseName); err != nil {
		return err
	}
	if err := b.commitTail(firstDB(c)); err != nil {
		return err
	}
	s, err := n.Status(ctx)
	if err != nil {
		return err
	}
	end := s.Database(testcluster.DatabaseName).TXID
	_, err = n.WaitFor(ctx, "an archive that has everything", func(s testcluster.Status) bool {
		return s.Archived(testcluster.DatabaseName).TXID >= end
	})
	return err
}

// commitTail commits rows for a few seconds, so that a restore has later commits to apply on top of the
// archived snapshot.
func (b *bench) commitTail(db string) error {
	_, err := b.runApp("insert", "--db", db, "--rate", "200", "--for", (2 * b.Time).String())
	return err
}

// archiveWithLitestream creates a database, archives it with Litestream, and returns the replica URL.
func (b *bench) archiveWithLitestream(ctx context.Context, endpoint string) (string, error) {
	db, err := b.plain("litestream")
	if err != nil {
		return "", err
	}
	if err := b.fill(db, b.SizeMB*mega); err != nil {
		return "", err
	}
	url := litestreamURL(endpoint)
	stop, err := b.litestreamReplicate(ctx, url, db)
	if err != nil {
		return "", err
	}
	defer stop()
	if err := b.commitTail(db); err != nil {
		return "", err
	}
	return url, b.awaitLitestream(ctx, url, db, b.lastRow)
}

// restoreOnce runs a restore, checks that the result is readable, and removes it. It returns the duration
// in seconds and the peak memory in bytes.
func (b *bench) restoreOnce(ctx context.Context, argv []string) (seconds float64, peak int64, err error) {
	if seconds, peak, err = b.restoreWith(ctx, argv); err != nil {
		return 0, 0, err
	}
	if _, err := b.lastRow(b.partPath("restored.db")); err != nil {
		return 0, 0, err
	}
	return seconds, peak, removeDatabase(b.partPath("restored.db"))
}

// restoreWith runs argv and returns its duration in seconds and its peak memory in bytes. It samples memory
// while the process runs, because the peak that the kernel reports after exit includes the parent's memory.
func (b *bench) restoreWith(ctx context.Context, argv []string) (seconds float64, peak int64, err error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), awsEnv...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	begun := time.Now()
	if err := cmd.Start(); err != nil {
		return 0, 0, fmt.Errorf("run %s: %w", argv[:2], err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for tick := time.NewTicker(10 * time.Millisecond); ; {
		select {
		case err := <-done:
			seconds = time.Since(begun).Seconds()
			tick.Stop()
			if err != nil {
				return 0, 0, fmt.Errorf("run %s: %w: %s", argv[:2], err, &out)
			}
			return seconds, peak, nil
		case <-tick.C:
			peak = max(peak, readUsage(cmd.Process.Pid).peak)
		}
	}
}

func removeDatabase(path string) error {
	var errs []error
	for _, suffix := range []string{"", "-wal", "-shm"} {
		if err := os.Remove(path + suffix); !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// s3 starts an S3 server with a bucket.
func (b *bench) s3(ctx context.Context) (endpoint string, stop func(), err error) {
	program, err := b.build(ctx, b.S3Server, "tools/versitygw", "github.com/versity/versitygw/cmd/versitygw")
	if err != nil {
		return "", nil, err
	}
	if err := os.MkdirAll(b.partPath("s3"), 0o755); err != nil {
		return "", nil, fmt.Errorf("make directory: %w", err)
	}
	s, err := s3server.Start(ctx, program, b.partPath("s3"))
	if err != nil {
		return "", nil, err
	}
	return s.Endpoint(), func() { _ = s.Stop() }, nil
}
