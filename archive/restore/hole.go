package restore

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/store"
)

// Hole is an error that identifies a missing or damaged part of an archive. The embedded Step locates that
// part:
//   - For an object, Step identifies the object.
//   - For a manifest, Step names only the folder.
//   - For a range of missing transactions, Step describes an object that would hold them.
type Hole struct {
	Step
	Err error // wraps [ErrMissing] or [ErrDamaged]
}

// Error implements error.
func (h *Hole) Error() string { return h.Err.Error() }

// Unwrap returns h.Err.
func (h *Hole) Unwrap() error { return h.Err }

// Gone reports whether the object is missing rather than damaged.
func (h *Hole) Gone() bool { return errors.Is(h.Err, ErrMissing) }

// IsManifest reports whether the missing or damaged object is an epoch's manifest (epoch.json).
func (h *Hole) IsManifest() bool { return h.Max == 0 }

// objectError wraps an error from reading an archived object, and adds the object's key. The result matches
// [ErrDamaged], [ErrMissing] or [ErrReadFailed]. For a damaged or missing object, the result is a [*Hole],
// which tells the caller what to repair.
func objectError(step Step, err error) error {
	for _, damage := range []error{ltxfile.ErrTruncated, ltxfile.ErrCorrupt, ltxfile.ErrNotLTX, ltxfile.ErrVersion,
		layout.ErrManifest, store.ErrChanged, store.ErrDamaged} {
		if errors.Is(err, damage) {
			return &Hole{step, fmt.Errorf("%w: %s: %w", ErrDamaged, step.Key(), err)}
		}
	}
	if errors.Is(err, store.ErrNotFound) {
		return &Hole{step, fmt.Errorf("%w: %s", ErrMissing, step.Key())}
	}
	return fmt.Errorf("%w %s: %w", ErrReadFailed, step.Key(), err)
}

// ReadStep opens an object and passes it to the consume callback, which must read it to the end. ReadStep
// verifies the object against its name and metadata, and returns the metadata. Errors name the object.
func ReadStep(ctx context.Context, st store.Store, step Step,
	consume func(*ltxfile.Reader) error) (_ layout.Contents, err error) {
	defer func() {
		if err != nil {
			err = objectError(step, err)
		}
	}()
	r, described, err := st.Get(ctx, step.Key(), 0, -1)
	if err != nil {
		return layout.Contents{}, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	f, err := ltxfile.NewReader(r, described.Size)
	if err != nil {
		return layout.Contents{}, err
	}
	contents, err := step.validate(f.Header(), described)
	if err != nil {
		return layout.Contents{}, err
	}
	if err := consume(f); err != nil {
		return layout.Contents{}, err
	}
	if contents.Recorded() && f.Raw() != contents.Sum {
		return layout.Contents{}, fmt.Errorf("%w: CRC-32C is %08x, but its metadata records %08x", ltxfile.ErrCorrupt,
			f.Raw(), contents.Sum)
	}
	return contents, nil
}
