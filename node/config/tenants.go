package config

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/cdc/sink"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// FolderMark replaces "/" in the name of a database in a subdirectory: TENANT/app.db is named TENANT--app.
	// A name cannot contain "/" because it appears in URLs, archive paths and file names.
	FolderMark = "--"
	// MaxNesting limits how deep subdirectories are scanned for databases.
	MaxNesting = 8
)

// UnfitPart returns why a directory or file name cannot be used in a database name, or "" if it can.
//
// A database in a subdirectory is named after its path, with "--" in place of "/": acme/app.db becomes
// acme--app. A path element that contains "--", or starts or ends with "-", would make that name ambiguous.
func UnfitPart(name string) string {
	if strings.Contains(name, FolderMark) || strings.HasPrefix(name, "-") || strings.HasSuffix(name, "-") {
		return fmt.Sprintf("%q contains %q, which separates directories in database names, or starts or ends with -; rename it",
			name,
			FolderMark)
	}
	return ""
}

// tenantPath converts a database name such as acme--app to the path acme/app, relative to the database
// directory and without an extension. If the name does not split into acceptable path elements, as with
// "a---b", it is returned unchanged.
func tenantPath(name string) string {
	parts := strings.Split(name, FolderMark)
	if !scanned(parts) {
		return name
	}
	return filepath.Join(parts...)
}

// scanned reports whether a scan of DBDir's subdirectories accepts a file. The parts are the elements of the
// file's path relative to DBDir, without the extension.
func scanned(parts []string) bool {
	unfit := func(part string) bool { return part == "" || strings.HasPrefix(part, ".") || UnfitPart(part) != "" }
	return !slices.ContainsFunc(parts, unfit) && len(parts) <= MaxNesting+1
}

// DatabaseFile reports whether a file in Config.DBDir counts as a database, judging by its name.
func DatabaseFile(name string) bool {
	return slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, filepath.Ext(name)) && !strings.HasPrefix(name, ".")
}

// watchedName returns the database name that a file gets from its location in DBDir. It returns "" if the file
// is not named like a database, is outside DBDir, or is in a subdirectory where the scan skips it.
func (c Config) watchedName(file string) string {
	if c.DBDir == "" || !DatabaseFile(filepath.Base(file)) {
		return ""
	}
	inside, err := filepath.Rel(realPath(c.DBDir, maxLinks), realPath(file, maxLinks))
	if err != nil || !filepath.IsLocal(inside) {
		return ""
	}
	parts := strings.Split(strings.TrimSuffix(inside, filepath.Ext(inside)), string(filepath.Separator))
	if len(parts) > 1 && (!c.DBDirNested || !scanned(parts)) {
		return ""
	}
	return strings.Join(parts, FolderMark)
}

// Takes reports whether the patterns in Config.Take select the named database for replication to this node.
// If there are no patterns, every database is selected.
func (c Config) Takes(name string) bool {
	return len(c.Take) == 0 || walstream.NameFits(name, c.Take)
}

// Taken returns the given database names that this node replicates: those that match a pattern in Config.Take,
// or all of them if there are no patterns.
func (c Config) Taken(names []string) []string {
	if len(c.Take) == 0 {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !c.Takes(name) })
}

// validateTenants checks the settings that select databases for replication and for change data capture.
func (c Config) validateTenants() (errs []error) {
	if c.DBDirNested && c.DBDir == "" {
		errs = append(errs,
			errors.New("--db-dir-nested requires --db-dir"))
	}
	if len(c.Take) > 0 && !c.Nonvoter {
		errs = append(errs,
			fmt.Errorf("--take %s requires --nonvoter, because a node that can become primary needs all databases",
				strings.Join(c.Take, ", ")))
	}
	for _, pattern := range c.Changes {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			errs = append(errs, fmt.Errorf("--changes %q: must be a database name, with * as a wildcard",
				pattern))
		}
	}
	if c.ChangesKeep < 0 || c.ChangesBytes < 1<<20 {
		errs = append(errs, fmt.Errorf("--changes-keep %s, --changes-bytes %d: the retention must not be negative, "+
			"and the size must be at least 1MB",
			c.ChangesKeep, c.ChangesBytes))
	}
	if _, err := sink.ParseReceivers(c.ChangesTo); err != nil {
		errs = append(errs, err)
	}
	if len(c.ChangesTo) > 0 && len(c.Changes) == 0 {
		errs = append(errs,
			errors.New("--changes-to requires --changes to enable change data capture for a database"))
	}
	for _, pattern := range c.Take {
		if _, err := path.Match(pattern, ""); err != nil || pattern == "" {
			errs = append(errs, fmt.Errorf("--take %q: must be a database name, with * as a wildcard", pattern))
		}
	}
	return errs
}
