package structure

import (
	"errors"
	"path/filepath"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

const recordVersion = 1

// Store keeps a database's [Record] across restarts. It is safe for concurrent use.
type Store struct {
	path    string
	loaded  sync.Once
	current atomic.Pointer[Record] // so that a status request never waits for a write
	writing vtime.Mutex
}

// NewStore returns the store in a database's state directory. It reads the record at its first use.
func NewStore(dir string) *Store { return &Store{path: filepath.Join(dir, "structure.json")} }

// Get returns the record. An unreadable one counts as an interrupted check, which is shown and due at the next audit.
func (s *Store) Get() Record {
	s.loaded.Do(func() {
		var r Record
		if err := durable.ReadJSON(s.path, recordVersion, &r); err != nil {
			r = Record{NotChecked: err.Error(), Interrupted: true}
		}
		s.current.Store(&r)
	})
	return *s.current.Load()
}

// Update changes the record. If it cannot write the file, the change lasts until the node stops.
func (s *Store) Update(change func(Record) Record) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	before := s.Get()
	r := change(before)
	if reflect.DeepEqual(r, before) {
		return nil
	}
	r.Version = recordVersion
	s.current.Store(&r)
	return durable.WriteJSON(s.path, r, 0o600)
}

// Accept silences the finding, and reports whether there was one to silence. After an error, the finding still fails.
func (s *Store) Accept() (accepted bool, err error) {
	err = s.Update(func(r Record) Record {
		accepted, r.Accepted = r.Failing(), r.Finding != ""
		return r
	})
	if err != nil {
		return false, errors.Join(err, s.Update(func(r Record) Record { r.Accepted = false; return r }))
	}
	return accepted, nil
}
