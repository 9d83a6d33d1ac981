package guard

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
)

// The table is stored as a journal: one complete table in JSON, followed by one JSON entry for each later change of
// a database. Listing or removing a database therefore costs the same however many there are. When the journal fills
// its region of the shared file, a new journal starts in the other region.

// journalSlack is the minimum room for entries after a complete table. Unused room occupies no memory.
const journalSlack = 1 << 20

// An entry lists a database, or removes it from the table.
type entry struct {
	Database
	Removed bool `json:"removed,omitempty"`
}

// databaseSet holds the listed databases by name.
type databaseSet map[string]Database

func (s databaseSet) apply(e entry) {
	if e.Removed {
		delete(s, e.Name)
	} else {
		s[e.Name] = e.Database
	}
}

func (s databaseSet) list() []Database { return slices.Collect(maps.Values(s)) }

// extent locates the journal in the shared file. Every change of the table yields a different extent.
type extent struct {
	offset int64
	length int
	sum    uint32
	number uint64 // incremented for each new journal
}

// tableWriter writes the journal. It never overwrites the published part, so the table stays readable if the node
// dies at any instant. The guard sees a change only after the caller publishes the extent with [page.put].
type tableWriter struct {
	regions [2]struct{ offset, size int64 }
	end     int64 // end of the allocated regions
	turn    int
	extent  // of the last successful write
}

// write starts a new journal with a complete table, in the region that is not in use.
func (t *tableWriter) write(p *page, v table) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("write table of databases: %w", err)
	}
	if len(b) > maxTable {
		return fmt.Errorf("write table of databases: too large (%d bytes)", len(b))
	}
	turn := 1 - t.turn
	region := &t.regions[turn]
	if need := int64(2*len(b) + journalSlack); need > region.size {
		t.end = max(t.end, pageSize)
		region.offset, region.size = t.end, 2*need
		t.end += region.size
	}
	if _, err := p.file.WriteAt(b, region.offset); err != nil {
		return fmt.Errorf("write table of databases: %w", err)
	}
	t.turn = turn
	t.extent = extent{offset: region.offset, length: len(b), sum: crc32.ChecksumIEEE(b), number: t.number + 1}
	return nil
}

// append adds an entry to the journal. It returns false if the caller must start a new journal instead.
func (t *tableWriter) append(p *page, e entry) bool {
	b, err := json.Marshal(e)
	if err != nil || int64(t.length+len(b)) > min(t.regions[t.turn].size, maxTable) {
		return false
	}
	if _, err := p.file.WriteAt(b, t.offset+int64(t.length)); err != nil {
		return false
	}
	t.length, t.sum = t.length+len(b), crc32.Update(t.sum, crc32.IEEETable, b)
	return true
}

// tableReader holds the table that the guard has decoded from the journal so far.
type tableReader struct {
	extent
	table  table
	listed databaseSet
}

// advance decodes the part of the given journal that r has not seen yet.
func (r *tableReader) advance(p *page, to extent) error {
	if to == r.extent {
		return nil
	}
	var seen extent
	if to.number == r.number {
		seen = r.extent
	}
	if to.length < seen.length || to.length > maxTable {
		return fmt.Errorf("%w: %d bytes", errPage, to.length)
	}
	b := make([]byte, to.length-seen.length)
	if _, err := p.file.ReadAt(b, to.offset+int64(seen.length)); err != nil {
		return err
	}
	if crc32.Update(seen.sum, crc32.IEEETable, b) != to.sum {
		return fmt.Errorf("%w: checksum mismatch", errPage)
	}
	in := json.NewDecoder(bytes.NewReader(b))
	if seen.length == 0 {
		*r = tableReader{listed: databaseSet{}}
		if err := in.Decode(&r.table); err != nil {
			return err
		}
		for _, db := range r.table.Databases {
			r.listed[db.Name] = db
		}
	}
	for in.More() {
		var e entry
		if err := in.Decode(&e); err != nil {
			return err
		}
		r.listed.apply(e)
	}
	r.extent, r.table.Databases = to, r.listed.list()
	return nil
}
