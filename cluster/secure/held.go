package secure

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// HeldFile is the name of the file in a data directory that stores the node's progress in replacing the cluster
// token.
const HeldFile = "cluster.tokens.json"

const (
	heldVersion = 1
	maxFormer   = 64
)

// Held records a node's progress in rotating the cluster token, including which tokens it accepts meanwhile and
// which it used before. The token that the node currently uses is stored separately, in [TokenFile]. The zero
// value means that there has been no rotation.
type Held struct {
	// Serial is the number of the last token rotation step that the node applied. It lets the node ignore
	// earlier steps when the Raft log is replayed after a restart.
	Serial uint64
	// Accept lists the tokens with which peers may authenticate during a rotation. It may include the token in
	// use.
	Accept []Token
	// Former lists the key IDs of previously used tokens, oldest first.
	Former []string
	// Notices holds the messages for the holders of previously used tokens, oldest first.
	Notices []Notice
}

// heldFile is the JSON format in which a node's token rotation state ([Held]) is stored on disk.
type heldFile struct {
	Version int      `json:"version"`
	Serial  uint64   `json:"serial"`
	Accept  []string `json:"accept,omitempty"` // tokens in plain text
	Former  []string `json:"former,omitempty"`
	Notices []Notice `json:"notices,omitempty"`
}

// LoadHeld reads the rotation state of a data directory. It returns the zero value if the file is missing.
func LoadHeld(dataDir string) (Held, error) {
	path := filepath.Join(dataDir, HeldFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Held{}, nil
	}
	if err != nil {
		return Held{}, fmt.Errorf("read tokens: %w", err)
	}
	var f heldFile
	if err := json.Unmarshal(text, &f); err != nil {
		return Held{}, fmt.Errorf("read %s: file is damaged", path) // omit the cause, which could reveal a token
	}
	if f.Version != heldVersion {
		return Held{}, fmt.Errorf("read %s: unsupported format version %d (expected %d)", path, f.Version, heldVersion)
	}
	h := Held{Serial: f.Serial, Former: f.Former, Notices: f.Notices}
	for _, text := range f.Accept {
		t, err := ParseToken(text)
		if err != nil {
			return Held{}, fmt.Errorf("read %s: %w", path, err)
		}
		h.Accept = append(h.Accept, t)
	}
	return h, nil
}

// Save atomically and durably writes h to a data directory with mode 0600.
func (h Held) Save(dataDir string) error {
	f := heldFile{Version: heldVersion, Serial: h.Serial, Former: h.Former, Notices: h.Notices}
	for _, t := range h.Accept {
		f.Accept = append(f.Accept, t.Reveal())
	}
	return durable.WriteJSON(filepath.Join(dataDir, HeldFile), f, 0o600)
}

// WasUsed reports whether t is one of the node's former tokens.
func (h Held) WasUsed(t Token) bool { return slices.Contains(h.Former, t.KeyID()) }

// A node remembers its former tokens so that it can recognize an outdated token in its configuration.
// withFormer returns a copy of h with the token "old" added to that list, which keeps the newest maxFormer
// entries.
//
// The token "next" is removed from the list, because a cluster can switch back to an earlier token.
func (h Held) withFormer(old, next Token) Held {
	h.Former = slices.DeleteFunc(slices.Clone(h.Former),
		func(id string) bool { return id == next.KeyID() || id == old.KeyID() })
	h.Former = append(h.Former, old.KeyID())
	h.Former = h.Former[max(0, len(h.Former)-maxFormer):]
	return h
}

// A token rotation consists of numbered steps. The Take method saves one step in dataDir, and returns the new
// state. The node's own token changes from "old" to "use", if they differ. The accept slice lists other tokens
// that peers may present.
//
// Before replacing the token, the method saves both tokens as accepted. It saves the step's serial number last.
// After a crash in between, the node therefore accepts both tokens and repeats the step.
func (h Held) Take(dataDir string, old, use Token, accept []Token, serial uint64) (Held, error) {
	if !old.Equal(use) {
		both := h.withFormer(old, use)
		both.Accept = append([]Token{old, use}, accept...)
		if err := both.Save(dataDir); err != nil {
			return h, err
		}
		if err := ReplaceToken(dataDir, use); err != nil {
			return h, err
		}
		h = both
	}
	h.Accept, h.Serial = accept, serial
	return h, h.Save(dataDir)
}
