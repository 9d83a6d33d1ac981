//go:build !linux

package space

import "errors"

func available(string) (int64, error) { return 0, errors.ErrUnsupported }

func quotaLeft(string) (int64, bool) { return 0, false }

// Compresses reports whether files in dir may take less space than their size.
func Compresses(string) bool { return false }
