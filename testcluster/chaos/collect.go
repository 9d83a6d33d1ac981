package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// collect ends a run: it stops the load and waits until all replicas are equal. It then adds the commits, reads
// and final database contents to the run's history file, to be checked later.
func (s *scenario) collect(ctx context.Context) error {
	s.visitors.end()
	s.stopWriters()
	ctx, cancel := context.WithTimeout(ctx, convergeTimeout)
	defer cancel()
	errs := []error{s.settle(ctx)}
	digests := map[string]map[*testcluster.Node]app.Digest{}
	for _, name := range s.Databases {
		found, err := s.compareAndRestore(ctx, name)
		if err != nil {
			errs = append(errs, fmt.Errorf("compare the copies of %s: %w", name, err))
		}
		digests[name] = found
	}
	errs = append(errs, s.collectMirrors(ctx), s.finishStandby(ctx), s.checkUntaken(ctx), s.visitors.collect(ctx))
	s.watched.end()
	readErrors := s.stopObservers()
	exceptions, err := s.exceptions()
	errs = append(errs, err)
	for client := range s.baselineReaders {
		errs = append(errs, s.collectReads(nil, client, client, readErrors[nil][client]))
	}
	for _, name := range s.Databases {
		errs = append(errs, s.collectCopies(ctx, name, digests[name]), s.collectRestored(ctx, name))
		for _, n := range s.Nodes {
			errs = append(errs, s.collectWindows(n, name, exceptions))
		}
		for _, n := range s.holders(name) {
			errs = append(errs, s.collectReads(n, name, s.client(n), readErrors[n][name]))
		}
	}
	return errors.Join(errs...)
}

// exceptions reads the history file and returns the periods in which some checks do not apply to a node
// because of an injected fault.
func (s *scenario) exceptions() ([]history.Exception, error) {
	h, err := history.Read(filepath.Join(s.dir, historyName))
	if err != nil {
		return nil, err
	}
	return h.Exceptions, nil
}

func (s *scenario) collectWindows(n *testcluster.Node, database string, exceptions []history.Exception) error {
	var except []app.Window
	for _, x := range exceptions {
		if x.Node == n.Name && x.Writes {
			except = append(except, app.Window{From: x.From, Until: x.Until})
		}
	}
	found, err := app.Windows(s.observationsPath("windows", database, n), except...)
	for _, w := range found {
		s.file.Window(history.Window{Node: n.Name, Database: database, From: w.From, Until: w.Until})
	}
	return err
}

func (s *scenario) collectReads(n *testcluster.Node, database, client, failed string) error {
	looks, err := app.Looks(s.observationsPath("looks", database, n))
	r := history.Reads{Database: database, Client: client, Error: failed}
	if n != nil {
		r.Node = n.Name
	}
	for _, l := range looks {
		r.Looks = append(r.Looks, [2]int64{l.At, l.Seq})
	}
	s.file.Reads(r)
	return err
}

// collectCopies adds a database's attempted commits to the run's history file. It also adds the rows that each
// node has in three places: its replica, its quarantine directory, and files that it renamed to make room for
// the replica.
func (s *scenario) collectCopies(ctx context.Context, database string, digests map[*testcluster.Node]app.Digest) error {
	notes, crcs, err := s.recordedCommits(database)
	if err != nil {
		return err
	}
	for _, n := range notes {
		s.file.Commit(history.Commit{Node: s.nodeOf(n.Worker).Name, Database: database, Note: n, Strange: isForeignWorker(n.Worker),
			Sent: s.sendsSQL(n.Worker)})
	}
	for _, n := range s.holders(database) {
		rows, err := oracle.Rows(ctx, n.DB(database))
		if err != nil {
			return err
		}
		c := history.Copy{Node: n.Name, Database: database, Checksum: digests[n].Checksum, Content: digests[n].Content}
		c.SetRows(rows, crcs)
		s.file.Copy(c)
		if err := errors.Join(s.collectQuarantined(ctx, n, database, crcs), s.collectReplaced(ctx, n, database, crcs)); err != nil {
			return err
		}
	}
	return nil
}

// recordedCommits returns the commit attempts that the writers logged for a database, and the CRC of each
// attempted row.
func (s *scenario) recordedCommits(database string) ([]oracle.Note, map[oracle.Key]uint32, error) {
	records, err := filepath.Glob(filepath.Join(s.dir, "commits-"+database+"-*"))
	if err != nil {
		return nil, nil, err
	}
	record, err := oracle.Read(records...)
	if err != nil {
		return nil, nil, err
	}
	crcs := map[oracle.Key]uint32{}
	for _, n := range record.Notes() {
		crcs[n.Key] = n.CRC
	}
	return record.Notes(), crcs, nil
}

// collectQuarantined records the rows in a node's quarantine entries for a database.
func (s *scenario) collectQuarantined(ctx context.Context, n *testcluster.Node, database string,
	crcs map[oracle.Key]uint32) error {
	// The pattern also matches the node's earlier data directories, which an injected fault has renamed.
	entries, err := filepath.Glob(filepath.Join(n.DataDir+"*", "quarantine", "*", "entry.json"))
	if err != nil {
		return err
	}
	for _, path := range entries {
		text, err := os.ReadFile(path)
		if err != nil {
			return fmt.Errorf("read quarantine: %w", err)
		}
		var e struct {
			ID, Database, File string
			Logged             int64 `json:"logged_commits"`
			Uncaptured         int64 `json:"uncaptured_commits"`
			Exact              bool
		}
		if err := json.Unmarshal(text, &e); err != nil {
			return fmt.Errorf("read quarantine %s: %w", path, err)
		}
		if e.Database != database {
			continue
		}
		rows, err := oracle.Rows(ctx, filepath.Join(filepath.Dir(path), e.File))
		if err != nil {
			// Skip an unreadable file. If it held the only copy of a commit, the final checks report that
			// commit as lost.
			continue
		}
		c := history.Copy{Node: n.Name, Database: database, Entry: e.ID, Commits: e.Logged + e.Uncaptured, Exact: e.Exact}
		c.SetRows(rows, crcs)
		s.file.Copy(c)
	}
	return nil
}

// collectReplaced adds the contents of a node's old database files to the test history. These are files that
// lsnode renamed to *.replaced-* to make room for a replica. Such a file may hold commits that exist nowhere
// else.
func (s *scenario) collectReplaced(ctx context.Context, n *testcluster.Node, database string,
	crcs map[oracle.Key]uint32) error {
	files, err := filepath.Glob(n.DB(database) + ".replaced-*[0-9]")
	if err != nil {
		return err
	}
	for _, path := range files {
		rows, err := oracle.Rows(ctx, path)
		if err != nil {
			// Skip an unreadable file. A file that lsnode renamed to make room for a replica need not be a
			// valid database.
			continue
		}
		c := history.Copy{Node: n.Name, Database: database, Entry: filepath.Base(path)}
		c.SetRows(rows, crcs)
		s.file.Copy(c)
	}
	return nil
}
