package api

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/mod/semver"
)

// Versions returns the distinct versions that live nodes run, oldest first. Versions that [CompareVersions]
// cannot order are compared as strings.
func (s Status) Versions() []string {
	var all []string
	for _, n := range s.Nodes {
		if n.Alive && n.Version != "" && !slices.Contains(all, n.Version) {
			all = append(all, n.Version)
		}
	}
	slices.SortFunc(all, func(a, b string) int { return cmp.Or(CompareVersions(a, b), strings.Compare(a, b)) })
	return all
}

// NewerThan returns the names of the nodes that are alive and run a newer version
// than the given one.
func (s Status) NewerThan(version string) (names []string) {
	for _, n := range s.Nodes {
		if n.Alive && CompareVersions(n.Version, version) > 0 {
			names = append(names, n.Name)
		}
	}
	return names
}

// CompareVersions compares two lsnode versions, including Go pseudo-versions, by the rules of semantic
// versioning. The result is negative if a is older and positive if a is newer. It is zero if they are equal
// or if either cannot be parsed, as for a development build.
func CompareVersions(a, b string) int {
	if !semver.IsValid(a) || !semver.IsValid(b) {
		return 0
	}
	return semver.Compare(a, b)
}
