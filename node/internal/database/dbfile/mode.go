package dbfile

import (
	"context"
	"os"

	"github.com/lsnode/lsnode/walstream/apply"
)

// CreateOptions returns the options for a new replica. Unless a file mode is configured, the replica gets no permission
// that the original lacks. The call may query other nodes.
func (d *Database) CreateOptions(ctx context.Context) (apply.CreateOptions, error) {
	options := d.Create
	if options.FileMode != 0 || d.OriginalMode == nil {
		return options, nil
	}
	original, err := d.OriginalMode(ctx, d.Name)
	if err != nil || original == 0 {
		return options, err
	}
	mode := options.DefaultMode
	if replaced, err := os.Stat(d.Path); err == nil {
		mode = replaced.Mode().Perm()
	}
	options.FileMode = mode & (original | 0o700)
	return options, nil
}
