package quarantine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
)

// quarantineVersion is the format version of entry.json.
const quarantineVersion = 1

// Entry describes one entry in a [Dir]: commits that a node had but the cluster lacks, preserved in a plain
// copy of the database. It is stored as entry.json next to the copy.
type Entry struct {
	Version  int    `json:"version"`
	ID       string `json:"id"` // name of the entry's directory
	Database string `json:"database"`
	// Node is the name of the node whose commits were quarantined.
	Node string `json:"node"`
	Path string `json:"path,omitempty"` // path of the database on that node
	// Epoch is the last epoch in which the node had written to this database's transaction log.
	Epoch uint64 `json:"epoch,omitempty"`
	// From is the last position that the node and the cluster have in common. To is the last position in the
	// node's transaction log.
	From string `json:"from"`
	To   string `json:"to"`
	// Logged counts the commits that lsnode had captured in its transaction log. Uncaptured counts those that
	// were only in the database file or its WAL. If Exact is false, the counts are estimates and usually too
	// low, for example because the WAL was already gone.
	Logged     uint64 `json:"logged_commits"`
	Uncaptured int    `json:"uncaptured_commits"`
	Exact      bool   `json:"exact"`
	// Begun and Ended are the times of the first and last lost commit, by the node's clock. They cover only
	// commits that reached the transaction log, and are zero if no time is known.
	Begun time.Time `json:"logged_from,omitzero"`
	Ended time.Time `json:"logged_to,omitzero"`
	// The Written field is the last modification time of the database's WAL. It is set only if some of the lost
	// commits never reached lsnode's transaction log. Their exact times are unknown, so this time serves as an
	// upper bound.
	Written time.Time `json:"written,omitzero"`
	Found   time.Time `json:"found"`
	File    string    `json:"file"` // name of the database copy in the entry's directory
}

// Commits returns the number of lost commits that this quarantine entry preserves. Unless k.Exact is set, some
// commits could not be counted, and the result is an estimate that is usually too low.
func (k Entry) Commits() uint64 { return k.Logged + uint64(k.Uncaptured) }

// pageSource is the content of a database at one instant.
type pageSource interface {
	// PageCount is the size of the database in pages.
	PageCount() uint32
	// ReadPage reads the page with the given 1-based number into buf, which is one page long.
	ReadPage(no uint32, buf []byte) error
}

// Dir is a node's quarantine directory. Entries are added and removed atomically, so other processes may list,
// export and drop them whether or not the node is running.
type Dir struct {
	Path string
}

// Of returns the quarantine directory within a node's data directory.
func Of(dataDir string) Dir {
	return Dir{Path: filepath.Join(dataDir, "quarantine")}
}

// Keep saves a copy of a database and its description in a new quarantine subdirectory, and returns that
// directory's path. The copy is durable on return. A copy left incomplete by a crash is never listed.
func (q Dir) Keep(entry Entry, pages pageSource, pageSize uint32) (path string, err error) {
	if err := space.Check(q.Path, int64(pages.PageCount())*int64(pageSize)); err != nil {
		return "", fmt.Errorf("copy database into quarantine: %w", err)
	}
	entry.Version = quarantineVersion
	entry.File = entry.Database + ".db"
	entry.ID = fmt.Sprintf("%s-%s", entry.Found.UTC().Format("20060102T150405.000000000"), entry.Database)
	tmp := filepath.Join(q.Path, ".partial-"+entry.ID)
	if err := durable.MkdirAll(tmp); err != nil {
		return "", fmt.Errorf("create quarantine entry: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(tmp))
		}
	}()
	if err := writePages(filepath.Join(tmp, entry.File), pages, pageSize); err != nil {
		return "", fmt.Errorf("copy database into quarantine: %w", err)
	}
	text, err := json.MarshalIndent(entry, "", "  ")
	if err != nil {
		return "", fmt.Errorf("write quarantine entry metadata: %w", err)
	}
	if err := durable.Write(filepath.Join(tmp, "entry.json"), append(text, '\n')); err != nil {
		return "", err
	}
	if err := durable.SyncDir(tmp); err != nil {
		return "", err
	}
	final := filepath.Join(q.Path, entry.ID)
	if err := os.Rename(tmp, final); err != nil {
		return "", fmt.Errorf("publish quarantine entry: %w", err)
	}
	return final, durable.SyncDir(q.Path)
}

// List returns the complete entries, oldest first. If some entries cannot be read, it returns the others
// along with an error that names the unreadable ones.
func (q Dir) List() ([]Entry, error) {
	dirs, err := os.ReadDir(q.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list quarantine: %w", err)
	}
	var (
		entries []Entry
		errs    []error
	)
	for _, d := range dirs {
		if !d.IsDir() || d.Name()[0] == '.' {
			continue
		}
		entry, err := q.read(d.Name())
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			errs = append(errs, err)
		default:
			entries = append(entries, entry)
		}
	}
	return entries, errors.Join(errs...)
}

// read loads and validates an entry's entry.json.
func (q Dir) read(id string) (entry Entry, err error) {
	text, err := os.ReadFile(filepath.Join(q.Path, id, "entry.json"))
	if err != nil {
		return entry, fmt.Errorf("read quarantine entry: %w", err)
	}
	var head struct {
		Version int `json:"version"`
	}
	// decode only the version first, because a newer format may change other fields
	if err := json.Unmarshal(text, &head); err != nil {
		return entry, fmt.Errorf("read quarantine entry %s: %w", id, err)
	}
	if head.Version != quarantineVersion {
		return entry,
			fmt.Errorf("read quarantine entry %s: found version %d, this binary supports %d; a newer lsnode wrote it, "+
				"so upgrade this node",
				id, head.Version, quarantineVersion)
	}
	if err := json.Unmarshal(text, &entry); err != nil {
		return entry, fmt.Errorf("read quarantine entry %s: %w", id, err)
	}
	if entry.File != filepath.Base(entry.File) {
		return entry, fmt.Errorf("read quarantine entry %s: its database file is outside the entry's directory", id)
	}
	entry.ID = id
	return entry, nil
}

// Commits returns the number of quarantined commits for each database.
func (q Dir) Commits() (map[string]int, error) {
	entries, err := q.List()
	sums := map[string]int{}
	for _, e := range entries {
		sums[e.Database] += int(e.Commits())
	}
	return sums, err
}

// writePages writes pages to a new file and fsyncs it. The file is an ordinary, writable SQLite database, even
// if the pages come from a read-only replica.
func writePages(path string, pages pageSource, pageSize uint32) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	buf := make([]byte, pageSize)
	for no := uint32(1); no <= pages.PageCount(); no++ {
		if err := pages.ReadPage(no, buf); err != nil {
			return fmt.Errorf("read page %d: %w", no, err)
		}
		if no == 1 {
			asPlainFile(buf)
		}
		if _, err := f.Write(buf); err != nil {
			return err
		}
	}
	return f.Sync()
}

// asPlainFile edits the header in page 1 to turn a copy of a replica into an ordinary SQLite file in rollback
// journal mode. The file is then no longer marked read-only. It can also be opened without a WAL, even in a
// read-only directory.
func asPlainFile(page1 []byte) { page1[18], page1[19] = 1, 1 }
