package config

import (
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/archive/store/storeurl"
)

// ErrCannotVote means that the archive cannot act as a voter, because its storage lacks a reliable
// compare-and-swap.
var ErrCannotVote = errors.New("this archive cannot vote")

// MayVote checks whether the storage at an archive URL could serve as the tiebreaking third voter of a two-host
// cluster. The hosts obtain that vote through conditional writes, which SFTP lacks. MayVote therefore returns
// an error for an SFTP URL, for one with conditional-writes=false, and for an invalid one.
func MayVote(url string) error {
	at, err := storeurl.Parse(url)
	if err != nil {
		return err
	}
	if at.Scheme == "sftp" {
		return fmt.Errorf("%w: SFTP has no conditional writes, so two hosts could both become primary; use s3://, az://, "+
			"or file:// on a mount that both hosts share",
			ErrCannotVote)
	}
	if at.Unconditional {
		return fmt.Errorf("%w: with conditional-writes=false, two hosts could both become primary; "+
			"use a witness, or a store with conditional writes as the first --archive", ErrCannotVote)
	}
	return nil
}

// validateVote checks the --archive-votes setting, which makes the archive's storage the tiebreaker in
// elections between two hosts. The setting requires an archive on a kind of storage that supports conditional
// writes.
func (c Config) validateVote() error {
	if c.Archive == "" {
		return errors.New("--archive-votes requires --archive")
	}
	if err := MayVote(c.Archive); errors.Is(err, ErrCannotVote) {
		return err
	}
	return nil // Validate reports an invalid URL separately
}
