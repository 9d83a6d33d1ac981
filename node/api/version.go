package api

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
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
	va, okA := parseVersion(a)
	vb, okB := parseVersion(b)
	if !okA || !okB {
		return 0
	}
	if order := slices.Compare(va.numbers[:], vb.numbers[:]); order != 0 {
		return order
	}
	switch {
	case va.pre == vb.pre:
		return 0
	case va.pre == "":
		return 1
	case vb.pre == "":
		return -1
	}
	return slices.CompareFunc(strings.Split(va.pre, "."), strings.Split(vb.pre, "."), comparePrerelease)
}

// semver is a parsed version such as v1.2.3-pre, without build metadata.
type semver struct {
	numbers [3]uint64
	pre     string
}

func parseVersion(text string) (v semver, ok bool) {
	text, ok = strings.CutPrefix(text, "v")
	if !ok {
		return v, false
	}
	text, _, _ = strings.Cut(text, "+")
	text, v.pre, _ = strings.Cut(text, "-")
	parts := strings.Split(text, ".")
	if len(parts) != len(v.numbers) {
		return v, false
	}
	for i, part := range parts {
		n, err := strconv.ParseUint(part, 10, 32)
		if err != nil {
			return v, false
		}
		v.numbers[i] = n
	}
	return v, true
}

// comparePrerelease compares one identifier from each of two pre-release versions, such as the "rc" or the "1"
// in "rc.1". Numbers compare numerically and sort before other identifiers.
func comparePrerelease(a, b string) int {
	na, errA := strconv.ParseUint(a, 10, 64)
	nb, errB := strconv.ParseUint(b, 10, 64)
	switch {
	case errA == nil && errB == nil:
		return cmp.Compare(na, nb)
	case errA == nil:
		return -1
	case errB == nil:
		return 1
	}
	return strings.Compare(a, b)
}
