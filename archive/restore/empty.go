package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// isEmpty reports whether an epoch's folder has no objects at all. MinIO, and Azure accounts with a
// hierarchical namespace, continue to list a directory after its last object was deleted. Such a folder
// counts as absent, not as one that has lost its manifest.
func (s *Source) isEmpty(ctx context.Context, epoch walstream.Epoch) (bool, error) {
	prefix := layout.EpochFolder(s.database, epoch, s.store.Directory()).Prefix + "/"
	for _, err := range s.store.List(ctx, prefix, "", false) {
		if err != nil {
			return false, fmt.Errorf("list %s: %w", prefix, err)
		}
		return false, nil
	}
	return true, nil
}

// hasObjects reports whether any of the epochs has a folder that is not empty.
func (s *Source) hasObjects(ctx context.Context, epochs []walstream.Epoch) (bool, error) {
	if s.store.Directory() { // directory stores never list empty directories
		return len(epochs) > 0, nil
	}
	for _, epoch := range slices.Backward(epochs) {
		if empty, err := s.isEmpty(ctx, epoch); err != nil || !empty {
			return err == nil, err
		}
	}
	return false, nil
}

// folderUnlessEmpty is like [Source.Folder], but returns nil and no error if the folder is empty, or if it only
// has objects of another incarnation.
func (s *Source) folderUnlessEmpty(ctx context.Context, epoch walstream.Epoch) (*Folder, error) {
	f, err := s.Folder(ctx, epoch)
	if errors.Is(err, ErrMissing) {
		if empty, listErr := s.isEmpty(ctx, epoch); empty || listErr != nil {
			return nil, listErr
		}
	}
	if err == nil && len(f.Objects) == 0 && s.scope.Shares(epoch) {
		return nil, nil
	}
	return f, err
}
