package secure

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/walstream/durable"
)

// HeldFile is the name of the file in a data dir that says what a node holds
// besides the token that it uses.
const HeldFile = "cluster.tokens.json"

const (
	heldVersion = 1
	maxFormer   = 64
)

// Held is what a node keeps of changes of the cluster's token, beside the token
// that it uses. The zero value stands for none.
type Held struct {
	// Serial numbers the newest step of the cluster's that the node has done: what
	// it is told again after a restart, of an earlier one, it leaves alone.
	Serial uint64
	// Accept are the tokens with which others may prove themselves, while the token is
	// changed. The used one may be among them.
	Accept []Token
	// Former are the key IDs of tokens that the node has used, the newest last.
	Former []string
}

// heldFile is the form of the file.
type heldFile struct {
	Version int      `json:"version"`
	Serial  uint64   `json:"serial"`
	Accept  []string `json:"accept,omitempty"` // secrets
	Former  []string `json:"former,omitempty"`
}

// LoadHeld reads what a data dir holds; a data dir without the file holds nothing.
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
		return Held{}, fmt.Errorf("read %s: it is damaged", path) // the cause may show what it holds
	}
	if f.Version != heldVersion {
		return Held{}, fmt.Errorf("read %s: version %d, this program knows %d", path, f.Version, heldVersion)
	}
	h := Held{Serial: f.Serial, Former: f.Former}
	for _, text := range f.Accept {
		t, err := ParseToken(text)
		if err != nil {
			return Held{}, fmt.Errorf("read %s: %w", path, err)
		}
		h.Accept = append(h.Accept, t)
	}
	return h, nil
}

// Save writes what a data dir holds, mode 0600; durable on return, whole or not
// at all.
func (h Held) Save(dataDir string) error {
	f := heldFile{Version: heldVersion, Serial: h.Serial, Former: h.Former}
	for _, t := range h.Accept {
		f.Accept = append(f.Accept, t.Reveal())
	}
	return durable.WriteJSON(filepath.Join(dataDir, HeldFile), f, 0o600)
}

// WasUsed tells whether the node has used a token before the one that it uses.
func (h Held) WasUsed(t Token) bool { return slices.Contains(h.Former, t.KeyID()) }

// succeeded returns what is held once one token has come after another.
func (h Held) succeeded(old, next Token) Held {
	h.Former = slices.DeleteFunc(slices.Clone(h.Former),
		func(id string) bool { return id == next.KeyID() || id == old.KeyID() })
	h.Former = append(h.Former, old.KeyID())
	h.Former = h.Former[max(0, len(h.Former)-maxFormer):]
	return h
}

// Take makes a data dir's the token that is used, those that are accepted besides,
// and the serial, each durable before the next. A crash in between leaves a node
// that can be talked to with the old and the new, and takes the step again.
func (h Held) Take(dataDir string, old, use Token, accept []Token, serial uint64) (Held, error) {
	if !old.Equal(use) {
		both := h.succeeded(old, use)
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
