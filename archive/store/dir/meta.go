package dir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// readMeta reads an object's metadata. It returns nil if there is no metadata file, as with objects written
// by Litestream.
func readMeta(root *os.Root, key string) (_ store.Meta, err error) {
	f, err := root.Open(filelayout.MetaName(key))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, classify(err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b, err := io.ReadAll(io.LimitReader(f, filelayout.MaxMeta))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", filelayout.MetaName(key), err)
	}
	meta, err := filelayout.DecodeMeta(b)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", filelayout.MetaName(key), err)
	}
	return meta, nil
}

// The version function derives an object's version from its file's modification time, size and inode number.
// Each call to [Store.Replace] advances the modification time. The inode number helps to distinguish an object
// that was deleted and recreated.
func version(info fs.FileInfo) string {
	return fmt.Sprintf("%d-%d-%d", info.ModTime().UnixNano(), info.Size(), durable.Inode(info))
}
