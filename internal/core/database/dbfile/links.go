package dbfile

// A deploy may remove a symbolic link in a database's path, and create it again later. Meanwhile the database looks lost.
// A node would create a directory and a second database in the link's place, and the deploy could not renew the link.
// So the node remembers the links, and treats a missing one like an absent volume. The exception is a link that only the
// node's own application would create; see [Mount.RecreateLink].

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// AwaitsLink is the reason for which [Mount.CheckVolume] refuses a path whose link is missing.
const AwaitsLink sqlitedb.Reason = "waiting for a symbolic link"

const linkRecordVersion = 1

// linkRecord is the content of DATA-DIR/state/NAME/links.json, which exists only if the path has links.
type linkRecord struct {
	Version int      `json:"version"`
	Path    string   `json:"path"`
	Links   []string `json:"links"`  // Path and its parent directories, as far as they are links
	Target  string   `json:"target"` // the file to which Path led
	// Text is the content of the link at Path, which may name a further link. Older versions omit it.
	Text string `json:"text,omitempty"`
}

// pathLinks remembers the links through which a database was last opened. It is safe for concurrent use.
type pathLinks struct {
	path    string                     // the database's path
	file    string                     // the record's path
	last    atomic.Pointer[linkRecord] // nil until the record is read
	missing atomic.Bool                // the last check has failed
}

// load returns the record, which is empty if it is unreadable or describes another path.
func (p *pathLinks) load() *linkRecord {
	if p.last.Load() == nil {
		var r linkRecord
		if durable.ReadJSON(p.file, linkRecordVersion, &r) != nil || r.Path != p.path {
			r = linkRecord{}
		}
		p.last.CompareAndSwap(nil, &r)
	}
	return p.last.Load()
}

// record stores the links that the path has now. It skips the fsync, because thousands of tenants can share a link.
func (p *pathLinks) record() error {
	now := linkRecord{Version: linkRecordVersion, Path: p.path}
	for path := now.Path; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Readlink(path); err == nil {
			now.Links = append(now.Links, path)
		}
	}
	if len(now.Links) > 0 {
		now.Target = symlink.Resolve(now.Path)
		now.Text, _ = os.Readlink(now.Path) // fails if only a directory is a link
	}
	was := p.load()
	unchanged := was.Target == now.Target && was.Text == now.Text && slices.Equal(was.Links, now.Links)
	if unchanged || !leadsToFile(now.Path) { // a link may have disappeared since the file was opened
		return nil
	}
	p.last.Store(&now)
	if len(now.Links) == 0 {
		return ignore(os.Remove(p.file), fs.ErrNotExist)
	}
	text, err := json.Marshal(now)
	if err != nil {
		return err
	}
	return atomicfile.WriteFile(p.file, text, 0o600)
}

// check returns an error if a recorded link is missing, and the file to which it led still exists.
func (p *pathLinks) check() (err error) {
	r := p.load()
	for _, link := range r.Links {
		if _, statErr := os.Lstat(link); errors.Is(statErr, fs.ErrNotExist) && leadsToFile(r.Target) {
			err = fmt.Errorf("%s is missing; create it again, or move %s and its -wal to the database's path", link, r.Target)
		}
	}
	p.missing.Store(err != nil)
	return err
}

// recheck is like check, but returns nil without accessing the disk if the last check has passed.
func (p *pathLinks) recheck() error {
	if !p.missing.Load() {
		return nil
	}
	return p.check()
}

// RecreateLink creates the database's path again if that was itself a link, and [Mount.CheckVolume] waits only for that
// link. It creates no directory, because a deploy may be about to put a link or a release there. A failure is only logged,
// and the node then waits.
func (m *Mount) RecreateLink() {
	r := m.links.load()
	if !slices.Contains(r.Links, m.at.Path) || sqlitedb.Refused(m.CheckVolume()) != AwaitsLink {
		return
	}
	text := cmp.Or(r.Text, r.Target)
	destination := text
	if !filepath.IsAbs(text) { // filepath.Join would apply ".." before the links
		destination = filepath.Dir(m.at.Path) + string(filepath.Separator) + text
	}
	// A file beneath the mount point of an absent volume is not the database.
	if !leadsToFile(filepath.Dir(m.at.Path)) || !leadsToFile(destination) || m.node.Volumes.Check(r.Target) != nil {
		return
	}
	switch err := os.Symlink(text, m.at.Path); {
	case err == nil:
		m.node.Logger.Info("recreated the missing link to the database's file", "database", m.name, "path", m.at.Path, "target", text)
	case !errors.Is(err, fs.ErrExist):
		m.node.Logger.Warn("cannot recreate the missing link to the database's file", "database", m.name, "error", err)
	}
	m.missedVolume.Store(m.CheckVolume() != nil) // the node has not used the database yet, so it has missed nothing
}

// leadsToFile reports whether a file exists at path, after following links.
func leadsToFile(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
