package sealed_test

import (
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
)

func TestNewKeyIsFsynced(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		return func() error {
			_, _, err := sealed.EnsureKey(filepath.Join(dir, "key"))
			return err
		}
	}, "key", ". [key]")
}
