//go:build linux && cgo

package cli

import (
	"errors"

	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/internal/optional/extension"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
)

type releaseCmd struct {
	jsonFlag
	Path []string `arg:"" help:"Replica files to release."`
}

// Run implements "lsnode release". If one file cannot be released, it continues with the others.
func (c *releaseCmd) Run(a *app) error {
	var errs []error
	all := []releaseResult{}
	for _, path := range c.Path {
		err := release.Release(a.ctx, path)
		if err == nil {
			pathowner.Release(path)
			err = extension.Release(path)
		}
		if err != nil {
			errs = append(errs, err) // the error already names the operation and the path
			all = append(all, releaseResult{Path: path, Error: err.Error()})
			continue
		}
		all = append(all, releaseResult{Path: path, Released: true})
		if !c.JSON {
			a.messagef("%s is now an ordinary database. New connections can write.\n", path)
		}
	}
	errs = append(errs, c.show(a, all, func() error { return nil }))
	return errors.Join(errs...)
}

// releaseResult is the output of "release --json" for one file.
type releaseResult struct {
	Path     string `json:"path"`
	Released bool   `json:"released"`
	Error    string `json:"error"` // empty on success
}
