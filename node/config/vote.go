package config

import (
	"errors"
	"fmt"

	opener "github.com/lsnode/lsnode/archive/store/open"
)

// ErrCannotVote means that the archive cannot act as a voter, because its storage lacks a reliable
// compare-and-swap.
var ErrCannotVote = errors.New("this archive cannot vote")

// MayVote returns an error if an archive URL is invalid or names storage that can never act as a voter
// (SFTP).
func MayVote(url string) error {
	at, err := opener.Parse(url)
	if err != nil {
		return err
	}
	if at.Scheme == "sftp" {
		return fmt.Errorf("%w: SFTP has no conditional writes, so two hosts could both become primary; use s3://, az://, "+
			"or file:// on a mount that both hosts share",
			ErrCannotVote)
	}
	return nil
}

// validateVote checks that an archive is configured and is able to vote.
func (c Config) validateVote() error {
	if c.Archive == "" {
		return errors.New("--archive-votes requires --archive")
	}
	if err := MayVote(c.Archive); errors.Is(err, ErrCannotVote) {
		return err
	}
	return nil // Validate reports an invalid URL separately
}
