//go:build linux && cgo

package setup

import (
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// installedChoice returns the operator's choice, given the record of the last setup. Creating the drop-in lifts the sandbox,
// and deleting it restores the sandbox.
func installedChoice(recorded systemd.Choice, dropInExists bool) systemd.Choice {
	switch {
	case dropInExists:
		return systemd.SandboxLifted
	case recorded != systemd.Unrecorded:
		return systemd.SandboxKept
	}
	return systemd.Unrecorded
}

// nextChoice decides whether to lift the sandbox. Only a host's first program lifts it. A host whose program has run in the
// sandbox keeps it, even if that program is removed and added again.
func nextChoice(installed systemd.Choice, hadProgram, hasProgram bool) systemd.Choice {
	switch {
	case installed == systemd.SandboxLifted && !hasProgram:
		return systemd.Unrecorded
	case installed != systemd.Unrecorded, hadProgram == hasProgram:
		return installed
	case hasProgram:
		return systemd.SandboxLifted
	}
	return systemd.SandboxKept
}

func (h host) dropIns() systemd.DropIns { return systemd.ReadDropIns(h.path(serviceDropIns)) }

func (h host) sandboxFile(needs systemd.Needs) systemd.File {
	return systemd.File{Path: h.path(servicePaths), Text: systemd.Sandbox(needs), Mode: 0o644}
}

// plainFile returns the drop-in that lifts the sandbox, or its absence.
func (h host) plainFile(p servicePlan) systemd.File {
	if p.needs.Choice != systemd.SandboxLifted {
		return systemd.File{Path: h.path(servicePlain), Absent: true}
	}
	account, err := h.effectiveAccount(p.account)
	mayBeRoot := err != nil || account.IsRoot()
	return systemd.File{Path: h.path(servicePlain), Text: systemd.PlainService(mayBeRoot), Mode: 0o644}
}

// sandboxNotice describes how a plan that is not applied yet changes the conditions of the programs, if it does.
func (v view) sandboxNotice(p servicePlan) (text string) {
	plain := v.plainFile(p)
	if plain.Absent || !plain.Differs() {
		return ""
	}
	if copiesChoice := v.inherited && v.sandbox == systemd.SandboxLifted; !copiesChoice {
		text = "lsnode and its programs run as a plain systemd service, without lsnode's sandbox; to restore the sandbox, delete " +
			servicePlain + " and run \"lsnode setup\"\n"
	}
	for _, d := range v.dropIns().NarrowedBy(plain.Text) {
		text += "warning: without the sandbox, " + d.String() + " allows only what it lists; remove it if it was meant as an exception\n"
	}
	return text
}
