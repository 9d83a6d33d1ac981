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

// restoreTail holds a database's unarchived commits in a form that anyone who can read the archive can decrypt.
// It is stored as JSON in [archivevoter.Tail.Open], next to the copy that cluster members read. A restore
// cannot use the members' copy, because its key is lost if all hosts are lost. That key cannot be published
// either, because it also decrypts the Raft state.
type restoreTail struct {
	// Epoch and TXID identify the last stored commit. The checksum is omitted, because these fields are not
	// encrypted and it would leak information about the content.
	Epoch uint64 `json:"epoch"`
	TXID  uint64 `json:"txid"`
	Key   string `json:"key"` // name of the object that holds the key for decrypting Sealed
	// Sealed is the list of unarchived commits, an [archivevoter.Tail], encrypted with the key that restores
	// use. The objects that the list references are encrypted with the same key.
	Sealed []byte `json:"sealed"`
}

// maxRestoreTail limits the decompressed size of [restoreTail.Sealed]. The list grows for as long as archiving
// stalls, so the limit equals the one for the archive voter's entire state.
const maxRestoreTail = 256 << 20

// deriveRestoreKey returns the key with which a restore decrypts unarchived commits. The result does not reveal
// voterKey, the cluster's secret from which it is derived.
func deriveRestoreKey(voterKey []byte) []byte {
	key, err := hkdf.Key(sha256.New, voterKey, nil, "lsnode: who restores the archive", archivevoter.KeySize)
	if err != nil {
		panic(err) // fails only for an invalid key length
	}
	return key
}

// unarchived returns t without the chunks of log records that the archive already has.
func (m *Builder) unarchived(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	t.Open = nil
	for len(t.Parts) > 0 && t.Parts[0].To.Compare(archived) <= 0 {
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
	}
	return t
}

// encodeRestoreTail encrypts the unarchived commits in t for use by a restore, and returns them as a JSON
// [restoreTail]. It returns nil if every commit in t is archived.
func (m *Builder) encodeRestoreTail(ctx context.Context, db string, t archivevoter.Tail) ([]byte, error) {
	t = m.unarchived(db, t)
	if len(t.Parts) == 0 {
		return nil, nil
	}
	t.Parts = slices.Clone(t.Parts)
	for i, p := range t.Parts {
		t.Parts[i].Object, t.Parts[i].Copy = p.Copy, ""
	}
	restoreKey := deriveRestoreKey(m.cfg.Key)
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	o := restoreTail{Epoch: uint64(t.End().Epoch), TXID: uint64(t.End().TXID)}
	if o.Key, err = m.publishRestoreKey(ctx, restoreKey); err != nil {
		return nil, err
	}
	if o.Sealed, err = archivevoter.Seal(restoreKey, associatedData(m.cfg.ID, db), text); err != nil {
		return nil, err
	}
	return json.Marshal(o)
}

// publishRestoreKey stores the key with which a restore decrypts unarchived commits, and returns the object's
// name. A Builder writes that object only once. The Builder of the next term writes a new object, because the
// archive's public keys may have changed and their owners must be able to read it.
func (m *Builder) publishRestoreKey(ctx context.Context, restoreKey []byte) (string, error) {
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if m.restoreKeyObject == "" {
		key := archivevoter.Folder(m.cfg.ID) + "restore-" + rand.Text()
		if err := m.cfg.Publish(ctx, key, restoreKey); err != nil {
			return "", err
		}
		m.restoreKeyObject = key
	}
	return m.restoreKeyObject, nil
}

// Referenced returns the keys of the objects that the given commits need: their uploaded log records, and the
// decryption keys for restores.
func Referenced(held archivevoter.Held) map[string]bool {
	named := map[string]bool{}
	for _, t := range held {
		for _, p := range t.Parts {
			named[p.Object], named[p.Copy] = true, true
		}
		var o restoreTail
		if json.Unmarshal(t.Open, &o) == nil {
			named[o.Key] = true
		}
	}
	delete(named, "")
	return named
}

// associatedData returns the additional authenticated data for encrypting a database's transactions. It
// prevents the ciphertext from being used for another voter or database.
func associatedData(id, db string) []byte { return []byte(id + " " + db) }
