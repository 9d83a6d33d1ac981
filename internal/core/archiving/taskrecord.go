package archiving

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
)

const (
	taskRecordVersion = 1
	maxTaskRecord     = store.MaxReplace - 64<<10 // leaves room for encryption
	maxTaskRecordText = 64 << 20                  // after decompression
)

// errTaskRecordUnreadable means that the record exists, but is corrupt or encrypted to a removed key.
var errTaskRecordUnreadable = errors.New("it is corrupt or cannot be decrypted")

// taskRecord is the archive's copy of the history of "lsnode once". It is stored as JSON in gzip format, whose
// checksum detects damage.
type taskRecord struct {
	Version int `json:"version"`
	// Epoch is that of the primary that wrote the record, and Revision counts the changes in that epoch.
	Epoch    uint64            `json:"epoch"`
	Revision uint64            `json:"revision"`
	History  state.TaskHistory `json:"history"`
}

// compare orders records by age.
func (r taskRecord) compare(other taskRecord) int {
	return cmp.Or(cmp.Compare(r.Epoch, other.Epoch), cmp.Compare(r.Revision, other.Revision))
}

// encode returns the stored form of the record. If that is too large, it omits first the older tasks' positions and
// the rollbacks, without which tasks stay done, and then the oldest tasks.
func (r taskRecord) encode() ([]byte, error) {
	r.Version, r.History.Tasks = taskRecordVersion, slices.Clone(r.History.Tasks)
	for detailed := len(r.History.Tasks); ; detailed /= 2 {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		if err := errors.Join(json.NewEncoder(w).Encode(r), w.Close()); err != nil || b.Len() <= maxTaskRecord {
			return b.Bytes(), err
		}
		h := &r.History
		if detailed == 0 && h.Rollbacks == nil {
			h.Tasks = h.Tasks[(len(h.Tasks)+1)/2:]
		} else if detailed == 0 {
			h.Rollbacks = nil
		}
		for i := range len(h.Tasks) - detailed/2 {
			h.Tasks[i] = h.Tasks[i].WithoutChanges()
		}
	}
}

func decodeTaskRecord(stored []byte) (r taskRecord, err error) {
	var text []byte
	unpacked, err := gzip.NewReader(bytes.NewReader(stored))
	if err == nil {
		text, err = io.ReadAll(io.LimitReader(unpacked, maxTaskRecordText))
	}
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	switch {
	case r.Version > taskRecordVersion:
		return taskRecord{}, fmt.Errorf("%w: found version %d, this binary supports %d; upgrade this node",
			layout.ErrVersion, r.Version, taskRecordVersion)
	case err != nil || r.Version < 1:
		return taskRecord{}, errTaskRecordUnreadable
	}
	return r, nil
}

// readTaskRecord returns a destination's record and the version of its object. Both are zero if there is none.
func readTaskRecord(ctx context.Context, st store.Store) (r taskRecord, version string, err error) {
	var stored []byte
	body, o, err := st.Get(ctx, layout.TasksKey, 0, -1)
	if errors.Is(err, store.ErrNotFound) {
		return r, "", nil
	}
	if err == nil {
		stored, err = io.ReadAll(io.LimitReader(body, store.MaxReplace))
		err = errors.Join(err, body.Close())
	}
	if err == nil {
		r, err = decodeTaskRecord(stored)
	} else if errors.Is(err, store.ErrSealed) || errors.Is(err, store.ErrDamaged) {
		err = errTaskRecordUnreadable
	}
	if err != nil {
		err = fmt.Errorf("read %s of archive %s: %w", layout.TasksKey, st.URL(), err)
	}
	return r, o.Version, err
}

// writeTaskRecord stores r, unless the destination has a newer record. A deposed primary therefore cannot replace
// its successor's record.
func writeTaskRecord(ctx context.Context, st store.Store, r taskRecord) error {
	old, version, err := readTaskRecord(ctx, st)
	if errors.Is(err, errTaskRecordUnreadable) {
		if err = nil; version == "" { // a store does not reveal the version of an object that it cannot decrypt
			err = st.Delete(ctx, layout.TasksKey)
		}
	}
	if err != nil {
		return err
	}
	if old.compare(r) > 0 {
		return fmt.Errorf("write %s of archive %s: a later primary wrote it in epoch %d", layout.TasksKey, st.URL(), old.Epoch)
	}
	stored, err := r.encode()
	if err == nil {
		_, err = st.Replace(ctx, layout.TasksKey, version, stored, nil)
	}
	if err != nil {
		return fmt.Errorf("write %s of archive %s: %w", layout.TasksKey, st.URL(), err)
	}
	return nil
}
