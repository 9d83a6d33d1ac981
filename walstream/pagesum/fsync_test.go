package pagesum_test

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

func TestNameEntriesAndHeaderAreFsynced(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		return func() error {
			table, err := pagesum.Open(filepath.Join(dir, "sums"), 512)
			if err != nil {
				return err
			}
			u := table.Begin(1, nil)
			u.Set(1, pagesum.Page(1, make([]byte, 512)))
			pos := walstream.Position{Epoch: 1, TXID: 1, Checksum: u.Checksum()}
			u.Commit(pos)
			return errors.Join(table.Flush(pos), table.Close())
		}
	}, ". [sums]", "sums", "sums")
}
