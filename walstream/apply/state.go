package apply

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// The state file records a replica's position and how its last run ended. It has two slots of 128 bytes, at
// offsets 0 and 4096. Writes alternate between the slots, so a torn write leaves the other slot intact. A slot
// has these fields, with sizes in bytes and big-endian numbers:
//
//	magic 8 │ version 2 │ flags 2 │ zeros 4 │ sequence 8 │ epoch 8 │ TXID 8 │
//	checksum 8 │ boot ID 16 │ device 8 │ inode 8 │ unused 16 │ mtime 8 │ size 8 │
//	zeros 12 │ CRC-32C of the preceding fields 4
//
// The valid slot with the higher sequence number holds the current state. Every format version must keep the
// CRC at the same offset, so that a reader can distinguish a torn slot from an unknown version.
const (
	stateMagic      = "LSNAPPLY"
	stateVersion    = 1
	stateSlot       = 128
	stateSlotStride = 4096
	flagClean       = 1
	flagMaybeDirty  = 2
	flagTainted     = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errStateVersion is wrapped by the error for a state file of an unknown format version, such as one written
// by a newer lsnode.
var errStateVersion = errors.New("state file has an unknown version")

// state is the content of one slot of the state file. It is comparable.
type state struct {
	position walstream.Position // position up to which the database is durable; zero if its content is unknown
	// clean is true after a clean shutdown: nothing was applied or written after the recorded position.
	clean bool
	// maybeDirty is true if applications may have written to the database after the recorded position.
	maybeDirty bool
	// tainted is true if the database file was found to have changes made outside SQLite.
	tainted bool
	// file identifies the database file. It includes the kernel's boot ID, which shows whether the host has
	// rebooted since this state was saved.
	file sqlitedb.Identity
	// end is the database file's modification time and size at a clean shutdown, or zero if they are unknown.
	// The next start compares them with the file, and verifies every page if they differ. To force that
	// verification, end can be set to an impossible value.
	end sqlitedb.Written
}

// unverified is a modification time and size that no real file has. The replica saves this value when it
// suspects that its database file is damaged. The next start then sees the file as modified and verifies it.
var unverified = sqlitedb.Written{At: -1}

// isForFile reports whether s describes the file that id identifies. It allows for device numbers changing
// between boots.
func (s *state) isForFile(id sqlitedb.Identity) bool { return s.file.SameFile(id) }

func (s *state) append(b []byte, sequence uint64) []byte {
	start := len(b)
	b = append(b, stateMagic...)
	b = binary.BigEndian.AppendUint16(b, stateVersion)
	var flags uint16
	if s.clean {
		flags |= flagClean
	}
	if s.maybeDirty {
		flags |= flagMaybeDirty
	}
	if s.tainted {
		flags |= flagTainted
	}
	b = binary.BigEndian.AppendUint16(b, flags)
	b = append(b, 0, 0, 0, 0)
	b = binary.BigEndian.AppendUint64(b, sequence)
	b = walstream.AppendPosition(b, s.position)
	b = append(b, s.file.BootID[:]...)
	b = binary.BigEndian.AppendUint64(b, s.file.Device)
	b = binary.BigEndian.AppendUint64(b, s.file.Inode)
	b = append(b, make([]byte, 16)...)
	b = binary.BigEndian.AppendUint64(b, uint64(s.end.At))
	b = binary.BigEndian.AppendUint64(b, uint64(s.end.Size))
	b = append(b, make([]byte, start+stateSlot-4-len(b))...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// parseState decodes one of the state file's two slots. ok is false if the slot is empty or torn. An unknown
// format version is an error.
func parseState(b []byte) (s state, sequence uint64, ok bool, err error) {
	if len(b) < stateSlot || string(b[:8]) != stateMagic {
		return state{}, 0, false, nil
	}
	if crc32.Checksum(b[:stateSlot-4], castagnoli) != binary.BigEndian.Uint32(b[stateSlot-4:]) {
		return state{}, 0, false, nil
	}
	if v := binary.BigEndian.Uint16(b[8:]); v != stateVersion {
		return state{}, 0, false, fmt.Errorf("%w: %d (supported up to %d); upgrade this node", errStateVersion, v,
			stateVersion)
	}
	flags := binary.BigEndian.Uint16(b[10:])
	s = state{
		clean:      flags&flagClean != 0,
		maybeDirty: flags&flagMaybeDirty != 0,
		tainted:    flags&flagTainted != 0,
		position:   walstream.DecodePosition(b[24:]),
		file: sqlitedb.Identity{
			BootID: [16]byte(b[48:64]),
			Device: binary.BigEndian.Uint64(b[64:]),
			Inode:  binary.BigEndian.Uint64(b[72:]),
		},
		end: sqlitedb.Written{At: int64(binary.BigEndian.Uint64(b[96:])), Size: int64(binary.BigEndian.Uint64(b[104:]))},
	}
	return s, binary.BigEndian.Uint64(b[16:]), true, nil
}

// stateFile stores a state on disk. It is not safe for concurrent use. The file is open only during a read
// or write, because there is one per database and most databases are idle.
type stateFile struct {
	path string
	last state
	// sequence is the sequence number of the most recently stored state, or 0 if nothing is stored. Each write
	// increments it.
	sequence uint64
}

// openState reads the state file at path, creating it if necessary.
func openState(path string) (_ *stateFile, err error) {
	_, serr := os.Stat(path)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open state: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	s := &stateFile{path: path}
	for slot := range int64(2) {
		var b [stateSlot]byte
		if _, rerr := f.ReadAt(b[:], slot*stateSlotStride); rerr != nil && rerr != io.EOF {
			err = errors.Join(err, rerr)
			continue
		}
		got, sequence, ok, perr := parseState(b[:])
		err = errors.Join(err, perr)
		if ok && sequence > s.sequence {
			s.last, s.sequence = got, sequence
		}
	}
	if err == nil && serr != nil {
		err = durable.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, fmt.Errorf("read state %s: %w", path, err)
	}
	return s, nil
}

// record durably stores a new state. It overwrites the older of the two slots, so a torn write leaves the
// previous state intact.
func (s *stateFile) record(now state) (err error) {
	if s.sequence > 0 && now == s.last {
		return nil
	}
	f, err := os.OpenFile(s.path, os.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("record state: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b := now.append(make([]byte, 0, stateSlot), s.sequence+1)
	if _, err := f.WriteAt(b, int64((s.sequence+1)%2)*stateSlotStride); err != nil {
		return fmt.Errorf("record state: %w", err)
	}
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return fmt.Errorf("record state: %w", err)
	}
	s.last = now
	s.sequence++
	return nil
}
