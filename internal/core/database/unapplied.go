package database

import "errors"

// unappliedError marks a local failure after a received transaction was appended to the log.
type unappliedError struct{ error }

func (e unappliedError) Unwrap() error { return e.error }

// markUnapplied returns nil if err is nil.
func markUnapplied(err error) error {
	if err == nil {
		return nil
	}
	return unappliedError{err}
}

// Unapplied reports whether a pull has logged a transaction, but failed to finish applying it, as on a full disk.
// The caller must then settle the replica instead of trying another source. A pull continues from the end of the log,
// so it could succeed and leave the replica behind.
func Unapplied(err error) bool { return errors.As(err, new(unappliedError)) }
