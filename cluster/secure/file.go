package secure

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// TokenFile is the name of the token file in a data directory.
const TokenFile = "cluster.token"

// ErrTokenFile is wrapped when a token file is accessible to all users of the host.
var ErrTokenFile = errors.New("the token file is accessible to all users of this host")

// maxTokenFile leaves room for comments.
const maxTokenFile = 1 << 20

// LoadToken reads a token from a file. The error wraps [fs.ErrNotExist] if the file is missing. It wraps
// [ErrTokenFile] if a regular file's mode grants access to all users, so that the operator learns of the
// exposure early. Group access is allowed because container platforms assign a volume's files to a group.
func LoadToken(path string) (t Token, err error) {
	f, err := os.Open(path)
	if err != nil {
		return Token{}, fmt.Errorf("read token: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return Token{}, fmt.Errorf("read token: %w", err)
	}
	if info.Mode().IsRegular() && info.Mode().Perm()&0o007 != 0 {
		return Token{},
			fmt.Errorf("read token %s: %w (mode %04o); set the mode to 0600, and create a new token if it may have been read",
				path, ErrTokenFile, info.Mode().Perm())
	}
	text, err := textfile.ReadAll(f, path, maxTokenFile)
	if err != nil {
		return Token{}, fmt.Errorf("read token: %w", err)
	}
	if t, err = ParseToken(tokenComment.ReplaceAllString(text, "")); err != nil {
		return Token{}, fmt.Errorf("read %s: %w", path, err)
	}
	return t, nil
}

// tokenComment matches a comment in a token file.
var tokenComment = lazyregexp.New(`#[^\r\n]*`)

// SaveToken durably writes the token to a data directory with mode 0600. It succeeds if the same token is
// already there. A different token is not replaced, and the error wraps [fs.ErrExist].
func SaveToken(dataDir string, t Token) error {
	path := filepath.Join(dataDir, TokenFile)
	err := durable.CreateFile(path, []byte(t.Reveal()+"\n"), 0o600)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	old, loadErr := LoadToken(path)
	if loadErr != nil {
		return loadErr
	}
	if !old.Equal(t) {
		return fmt.Errorf("save %v: the data directory already has %v in %s: %w; "+
			"if the cluster token was rotated while this node was offline, "+
			"write the new token to that file and restart the node", t, old, path, fs.ErrExist)
	}
	return nil
}

// ReplaceToken durably overwrites the token in a data directory. For a token rotation, call [Held.Take]
// instead, which also updates the list of accepted tokens.
func ReplaceToken(dataDir string, t Token) error {
	if err := durable.WriteFile(filepath.Join(dataDir, TokenFile), []byte(t.Reveal()+"\n"), 0o600); err != nil {
		return fmt.Errorf("replace token: %w", err)
	}
	return nil
}

// LoadOrCreateToken returns the token of a data directory. If there is none, it generates and durably saves
// one, and created is true.
func LoadOrCreateToken(dataDir string) (t Token, created bool, err error) {
	t, err = LoadToken(filepath.Join(dataDir, TokenFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return t, false, err
	}
	t = NewToken()
	return t, true, SaveToken(dataDir, t)
}
