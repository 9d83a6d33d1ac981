//go:build !linux

package fencesignal

import (
	"errors"
	"os"
)

const supported = false

// Raise fails, because no node runs on this system.
func Raise(*os.File) error { return errors.ErrUnsupported }

// Lower does nothing.
func Lower(*os.File) error { return nil }

func isLocked(*os.File) bool { return false }
