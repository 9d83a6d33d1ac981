package config

import (
	"crypto/rand"
	"encoding/base32"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// NewToken returns the text of a new cluster token.
func NewToken() string { return secure.NewToken().Reveal() }

// EnsureToken writes a new cluster token to a file that only its owner can read, syncs the file, and
// returns true. If the file already exists, EnsureToken leaves it unchanged and returns false, with an
// error if it does not contain a valid token.
func EnsureToken(path string) (made bool, err error) {
	return ensureTokenFile(path, NewToken(), func() error {
		_, err := secure.LoadToken(path)
		return err
	})
}

// NewHTTPToken returns the text of a new token for a node's HTTP API. Its prefix distinguishes it from a
// cluster token.
func NewHTTPToken() string {
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	return "lsh1-" + strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(secret))
}

// EnsureHTTPToken is like [EnsureToken] for an HTTP API token.
func EnsureHTTPToken(path string) (made bool, err error) {
	return ensureTokenFile(path, NewHTTPToken(), func() error {
		_, err := httpapi.ReadTokens(path)
		return err
	})
}

// AddSQLToken generates a token, appends it with the given access rules (such as "app:read") to an
// --http-sql-token-file, and returns it. If the file does not exist, it is created readable only by its
// owner.
func AddSQLToken(path string, opens []string) (token string, err error) {
	if err := httpapi.CheckSQLRules(opens); err != nil {
		return "", err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return "", fmt.Errorf("generate token: %w", err)
	}
	token = NewHTTPToken()
	writeErr := appendLine(f, token+" "+strings.Join(opens, " "))
	if err := errors.Join(writeErr, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path))); err != nil {
		return "", fmt.Errorf("write token: %w", err)
	}
	return token, nil
}

// appendLine appends a line to f. It first ends the last line if that has no newline.
func appendLine(f *os.File, line string) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if info.Size() > 0 {
		var last [1]byte
		if _, err := f.ReadAt(last[:], info.Size()-1); err != nil {
			return err
		}
		if last[0] != '\n' {
			line = "\n" + line
		}
	}
	_, err = f.WriteString(line + "\n")
	return err
}

// ensureTokenFile writes token to a new file that only its owner can read. If the file exists, it calls
// check instead.
func ensureTokenFile(path, token string, check func() error) (made bool, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return false, check()
	}
	if err != nil {
		return false, fmt.Errorf("generate token: %w", err)
	}
	_, writeErr := f.WriteString(token + "\n")
	if err := errors.Join(writeErr, f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path))); err != nil {
		// Remove the file, because a partial token would make every later attempt fail.
		return false, fmt.Errorf("write token: %w", errors.Join(err, os.Remove(path)))
	}
	return true, nil
}
