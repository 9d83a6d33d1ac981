//go:build linux

package systemd

import (
	"slices"
	"strings"
)

const familiesKey = "RestrictAddressFamilies"

// UnitFamilies lists the address families that deploy/lsnode.service allows.
const UnitFamilies = "AF_INET AF_INET6 AF_UNIX AF_NETLINK"

// familyFilter is the state of RestrictAddressFamilies. The zero value allows everything.
type familyFilter struct {
	listed    map[string]bool
	allowList bool
}

// assign applies one assignment as systemd does: the first after a reset decides whether the list allows or denies,
// and later ones add to it or remove from it.
func (f *familyFilter) assign(value string) {
	names, denies := strings.CutPrefix(value, "~")
	switch {
	case value == "":
		*f = familyFilter{}
		return
	case value == "none", f.listed == nil:
		*f = familyFilter{listed: map[string]bool{}, allowList: !denies}
	}
	for name := range strings.FieldsSeq(strings.ToUpper(names)) {
		f.listed[strings.Trim(name, `"'`)] = f.allowList != denies
	}
}

func (f familyFilter) denies(family string) bool { return f.listed[family] != f.allowList }

// families returns the filter that the unit and the operator's drop-ins produce, with or without [PlainService].
func (all DropIns) families(plain bool) (f familyFilter) {
	if !plain {
		f.assign(UnitFamilies)
	}
	for _, d := range all {
		reset := d.File == PlainFile || (plain && d.File < PlainFile)
		if d.Key == familiesKey && !reset {
			if strings.HasSuffix(d.Value, `\`) { // the rest of a continued line is unknown, and may allow anything
				return familyFilter{}
			}
			f.assign(d.Value)
		}
	}
	return f
}

// DeniesInternet reports whether the service could use neither IPv4 nor IPv6, and returns the operator's last directive
// about that. plain says whether [PlainService] applies.
func (all DropIns) DeniesInternet(plain bool) (last Directive, denied bool) {
	f := all.families(plain)
	last, _ = all.Custom(familiesKey)
	return last, f.denies("AF_INET") && f.denies("AF_INET6")
}

// keepsUnitFamilies reports whether a plain service may still use every family that the sandbox allows.
func (all DropIns) keepsUnitFamilies() bool {
	return !slices.ContainsFunc(strings.Fields(UnitFamilies), all.families(true).denies)
}
