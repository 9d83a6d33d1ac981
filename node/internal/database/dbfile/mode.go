package dbfile

// This file collects the facts for package fileaccess, and applies its decisions.

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/lsnode/lsnode/internal/fileaccess"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/durable"
)

// CreateOptions returns the mode and group for a new replica. The call may query other nodes.
func (d *Database) CreateOptions(ctx context.Context) (_ apply.CreateOptions, err error) {
	f := fileaccess.Facts{Configured: d.FileMode, Group: d.FileGroup != 0, Masked: durable.DatabaseMode()}
	if d.FileMode == 0 && d.OriginalMode != nil {
		f.Original, err = d.OriginalMode(ctx, d.Name)
	}
	f.Original = cmp.Or(f.Original, d.rememberedMode())
	// A placeholder has another mode than the default only if it stands for a replaced file.
	if old, err := os.Stat(d.Path); err == nil && (old.Mode() != fileaccess.DefaultMode || !apply.IsPlaceholder(d.Target())) {
		f.Existing = old.Mode().Perm()
	}
	return apply.CreateOptions{FileMode: f.Mode(), FileGroup: d.FileGroup}, err
}

// RestrictReused gives an open file without rows the mode of a new replica. Call it before a repair fills the file,
// which an application has created without knowing what it would hold. The call may query other nodes.
func (d *Database) RestrictReused(ctx context.Context) error {
	if rowless, _ := d.Rowless(ctx); !rowless && d.logged() { // an unreadable file is a damaged replica
		return nil
	}
	options, err := d.CreateOptions(ctx)
	if err == nil {
		d.setMode(options.FileMode)
	}
	return err
}

// restrictSubstitute makes a file that was moved over the replica no more open than the replica, whose content it receives.
func (d *Database) restrictSubstitute() {
	file, err := d.File.Main().Stat()
	if err != nil || d.replica.Record().Mine {
		return
	}
	mode := fileaccess.Facts{Configured: d.FileMode, Group: d.FileGroup != 0, Existing: file.Mode().Perm(), Original: d.formerMode}.Mode()
	if mode == file.Mode().Perm() {
		return
	}
	// The application may be able to read another user's file only through the wider mode.
	if dir, err := os.Stat(filepath.Dir(d.Target())); err != nil || dir.Sys().(*syscall.Stat_t).Uid != file.Sys().(*syscall.Stat_t).Uid {
		d.Logger.Warn("the file that has replaced the replica has other permissions; check its owner, and run chmod",
			"database", d.Name, "path", d.Path, "want", mode)
		return
	}
	d.setMode(mode)
}

// setMode changes the mode of the open files. Only their owner may do that, so a failure does not stop replication.
func (d *Database) setMode(mode os.FileMode) {
	files := d.File.Files()
	for _, f := range []*os.File{files.Main, files.Wal, files.Shm} {
		if info, err := f.Stat(); err == nil && info.Mode() == mode {
			continue
		}
		if err := f.Chmod(mode); err != nil {
			d.Logger.Warn("cannot set the replica's permissions; run chmod as its owner", "database", d.Name, "mode", mode, "error", err)
			if f == files.Main { // Its owner may depend on the current mode to write to this user's -wal and -shm.
				return
			}
		}
	}
}

// modeAtOpen returns the mode to set on any file that is opened, including the application's own, or 0. Configurations
// spell out 0644 as the default, and that must not make a private database public. It applies only to replicas.
func (d *Database) modeAtOpen() os.FileMode {
	if d.FileMode == fileaccess.DefaultMode {
		return 0
	}
	return d.FileMode
}

func (d *Database) modePath() string { return filepath.Join(d.Dir, "mode") }

// rememberMode stores the open file's mode, because the archive does not. It neither syncs nor reports a failure: without
// the record, the umask applies.
func (d *Database) rememberMode() {
	if info, err := d.File.Main().Stat(); err == nil && info.Mode().Perm() != d.rememberedMode() {
		_ = os.WriteFile(d.modePath(), strconv.AppendUint(nil, uint64(info.Mode().Perm()), 8), 0o600)
	}
}

// rememberedMode returns the mode that the file had when it was last opened or closed, or 0.
func (d *Database) rememberedMode() os.FileMode {
	text, _ := os.ReadFile(d.modePath())
	mode, _ := strconv.ParseUint(string(text), 8, 32)
	return os.FileMode(mode).Perm()
}
