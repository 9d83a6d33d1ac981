package durable_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// If a file has no version field, the error must not advise upgrading lsnode.
func TestReadJSONWithoutVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.json")
	if err := durable.WriteJSON(path, struct{}{}, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := durable.ReadJSON(path, 1, &struct{}{}); err == nil || strings.Contains(err.Error(), "upgrade") {
		t.Errorf("got %v", err)
	}
}
