//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// restartMarker exists while the running node is older than its files. If setup is killed before it has requested the
// restart, the marker tells the next setup to do so. systemd removes it with RuntimeDir when the service stops.
const restartMarker = RuntimeDir + "/restart-pending"

// needsRestart reports whether a running node would have to restart in order to use the given files.
func (h host) needsRestart(files []systemd.File) bool {
	return systemd.NeedsRestart(files) || h.restartPending()
}

// restartPending reports whether an interrupted setup has left a restart of the node undone.
func (h host) restartPending() bool { return pathExists(h.path(restartMarker)) }

// install writes the files, and starts or, if necessary, restarts the service. It never stops the service itself, so no
// interruption can leave it stopped. The result tells whether the files have required a new start.
func (h host) install(ctx context.Context, files []systemd.File) (restarted bool, err error) {
	restarted = h.needsRestart(files)
	if restarted {
		if err := h.markRestart(); err != nil {
			return false, err
		}
	}
	if err := systemd.Install(files); err != nil {
		return false, err
	}
	if restarted && systemd.Active() {
		if err := systemd.Restart(ctx); err != nil {
			return false, err
		}
	}
	if err := h.remove(restartMarker); err != nil {
		return false, err
	}
	return restarted, systemd.Enable()
}

// markRestart creates restartMarker, unless it exists. Without RuntimeDir, the service is stopped and needs no marker.
func (h host) markRestart() error {
	marker, err := os.OpenFile(h.path(restartMarker), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return marker.Close()
}

// remove removes one of the service's own files, if it exists.
func (h host) remove(standard string) error {
	if err := os.Remove(h.path(standard)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
