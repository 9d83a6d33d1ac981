package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// forPackages adapts the files in the directory stage for Debian and RPM packages: it compresses the man
// pages and points the systemd unit at /usr/bin.
func forPackages(stage string, at time.Time) error {
	pages, err := filepath.Glob(filepath.Join(stage, "man", "*.1"))
	if err != nil {
		return err
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		var packed bytes.Buffer
		z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
		if err != nil {
			return err
		}
		z.ModTime = at
		if _, err := z.Write(text); err != nil {
			return err
		}
		if err := errors.Join(z.Close(), os.WriteFile(page+".gz", packed.Bytes(), 0o644), os.Remove(page)); err != nil {
			return err
		}
	}
	path := filepath.Join(stage, "lsnode.service")
	unit, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	installed := bytes.ReplaceAll(unit, []byte("ExecStart=/usr/local/bin/"), []byte("ExecStart=/usr/bin/"))
	if bytes.Equal(unit, installed) {
		return fmt.Errorf("%s does not start /usr/local/bin/lsnode; update forPackages", path)
	}
	return os.WriteFile(path, installed, 0o644)
}
