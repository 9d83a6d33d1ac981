package voterlog

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"slices"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// opened is [archivevoter.Tail.Open]: what the archive lacks of a database, for who can read the
// archive. The voter's own key opens Raft's part too, and is lost with the hosts.
type opened struct {
	Epoch  uint64 `json:"epoch"` // where it ends: without a checksum, which would tell of the content
	TXID   uint64 `json:"txid"`
	Key    string `json:"key"`    // of the object that has the key of what is sealed
	Sealed []byte `json:"sealed"` // a [archivevoter.Tail], whose objects are the copies
}

// readerKey returns the key of who restores, which does not tell the voter's.
func readerKey(voters []byte) []byte {
	key, err := hkdf.Key(sha256.New, voters, nil, "lsnode: who restores the archive", archivevoter.KeySize)
	if err != nil {
		panic(err) // only for a length that no such key has
	}
	return key
}

// lacking returns the part of a tail that the archive does not have.
func (m *Maker) lacking(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	t.Open = nil
	for len(t.Parts) > 0 && t.Parts[0].To.Compare(archived) <= 0 {
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
	}
	return t
}

// open returns a tail's part for who restores.
func (m *Maker) open(ctx context.Context, db string, t archivevoter.Tail) ([]byte, error) {
	t = m.lacking(db, t)
	if len(t.Parts) == 0 {
		return nil, nil
	}
	t.Parts = slices.Clone(t.Parts)
	for i, p := range t.Parts {
		t.Parts[i].Object, t.Parts[i].Copy = p.Copy, ""
	}
	reader := readerKey(m.cfg.Key)
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	o := opened{Epoch: uint64(t.End().Epoch), TXID: uint64(t.End().TXID)}
	if o.Key, err = m.publish(ctx, reader); err != nil {
		return nil, err
	}
	if o.Sealed, err = archivevoter.Seal(reader, bound(m.cfg.ID, db), text); err != nil {
		return nil, err
	}
	return json.Marshal(o)
}

// publish puts the key of who restores the archive there, once in a term: the archive's recipients may
// be others in the next one.
func (m *Maker) publish(ctx context.Context, reader []byte) (string, error) {
	m.publishing.Lock()
	defer m.publishing.Unlock()
	if m.published == "" {
		key := archivevoter.Folder(m.cfg.ID) + "restore-" + rand.Text()
		if err := m.cfg.Publish(ctx, key, reader); err != nil {
			return "", err
		}
		m.published = key
	}
	return m.published, nil
}

// Named returns the keys of all objects that a record needs.
func Named(held archivevoter.Held) map[string]bool {
	named := map[string]bool{}
	for _, t := range held {
		for _, p := range t.Parts {
			named[p.Object], named[p.Copy] = true, true
		}
		var o opened
		if json.Unmarshal(t.Open, &o) == nil {
			named[o.Key] = true
		}
	}
	delete(named, "")
	return named
}

// bound is what the sealed part belongs to.
func bound(id, db string) []byte { return []byte(id + " " + db) }
