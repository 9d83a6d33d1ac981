//go:build linux

package systemd

import (
	"io/fs"
	"slices"
	"strconv"
	"strings"
)

// The service's drop-ins in [DropInDir].
const (
	// PlainFile holds [PlainService]. Its name sorts first, so that the operator's drop-ins overrule it.
	PlainFile = "00-plain-service.conf"
	// SandboxFile holds [Sandbox].
	SandboxFile = "paths.conf"
)

// plainVariable notifies the node that [PlainService] is in effect.
const plainVariable = "LSNODE_PLAIN_SERVICE=1"

// plainService resets each restriction of deploy/lsnode.service. Even a harmless one must go, because older versions of systemd
// forbid new privileges if any needs a system call filter. ReadWritePaths would make a rename from /tmp to /srv cross mounts.
const plainService = `# Lifts lsnode's sandbox, so that --exec and --exec-primary run as in a plain systemd service.
# To restore the sandbox, delete this file and run "lsnode setup".
# Setup overwrites this file. Add your own settings with "systemctl edit lsnode".
[Service]
Environment=` + plainVariable + `
NoNewPrivileges=no
ProtectSystem=no
ReadWritePaths=
ProtectHome=no
PrivateTmp=no
PrivateDevices=no
DevicePolicy=auto
ProtectClock=no
ProtectControlGroups=no
ProtectHostname=no
ProtectKernelLogs=no
ProtectKernelModules=no
ProtectKernelTunables=no
ProtectProc=default
RestrictAddressFamilies=
RestrictNamespaces=no
RestrictSUIDSGID=no
LockPersonality=no
MemoryDenyWriteExecute=no
SystemCallArchitectures=
SystemCallFilter=
`

// PlainService returns the drop-in that lifts the unit's sandbox. A service that runs as root keeps its bounding set,
// because the node itself would hold every capability in it.
func PlainService(root bool) string {
	if root {
		return plainService
	}
	return plainService + "CapabilityBoundingSet=~\n"
}

// IsPlain reports whether the process with this environment was started under [PlainService].
func IsPlain(environ []string) bool { return slices.Contains(environ, plainVariable) }

// ownDirectories holds the entry that the unit adds to each of systemd's directory variables.
var ownDirectories = map[string]string{
	"STATE_DIRECTORY": "/var/lib/lsnode", "CONFIGURATION_DIRECTORY": "/etc/lsnode", "RUNTIME_DIRECTORY": "/run/lsnode",
}

// PlainEnvironment returns the node's environment without the unit's own directories, for a program.
func PlainEnvironment(environ []string) (kept []string) {
	for _, variable := range environ {
		name, value, _ := strings.Cut(variable, "=")
		if own, ok := ownDirectories[name]; ok {
			others := slices.DeleteFunc(strings.Split(value, ":"), func(dir string) bool { return dir == own })
			if len(others) > 0 {
				kept = append(kept, name+"="+strings.Join(others, ":"))
			}
		} else if variable != plainVariable {
			kept = append(kept, variable)
		}
	}
	return kept
}

// PlainPrelude returns shell commands that give a program the umask and the signal handling of a plain service, unless the
// operator has chosen others. A drop-in cannot do that: its umask would also apply to the node's files, and the Go runtime
// does not pass on an ignored SIGPIPE.
func (all DropIns) PlainPrelude() (script string) {
	if _, set := all.Custom("UMask"); !set {
		// Any other mask than the unit's is the operator's too, from a file that the node has not read.
		script += "case $(umask) in *027) umask 022 ;; esac; "
	}
	if d, _ := all.Custom("IgnoreSIGPIPE"); normalBoolean(d.Value) != "no" {
		script += "trap '' PIPE; "
	}
	return script
}

// Umask returns the umask of the service's programs, with the effect of [DropIns.PlainPrelude].
func (all DropIns) Umask() fs.FileMode {
	d, set := all.Custom("UMask")
	if mask, err := strconv.ParseUint(d.Value, 8, 12); err == nil {
		return fs.FileMode(mask) & fs.ModePerm
	}
	if !set && slices.Contains(all, Directive{File: PlainFile, Key: "Environment", Value: plainVariable}) {
		return 0o022
	}
	return 0o027 // as in deploy/lsnode.service
}

// allowLists holds the keys whose assignments add up, and which [PlainService] resets.
var allowLists = []string{"CapabilityBoundingSet", "RestrictAddressFamilies", "SystemCallFilter"}

// NarrowedBy returns the operator's directives that extend a list of the unit, but would become the whole list under the given
// result of [PlainService].
func (all DropIns) NarrowedBy(plain string) (narrowed []Directive) {
	for _, reset := range parseDropIn(PlainFile, plain) {
		d, _ := all.Custom(reset.Key)
		isReset := d.File < PlainFile
		isComplete := d.Key == familiesKey && all.keepsUnitFamilies()
		if isReset || isComplete {
			continue
		}
		if slices.Contains(allowLists, d.Key) && d.Value != "" && !strings.HasPrefix(d.Value, "~") {
			narrowed = append(narrowed, d)
		}
	}
	return narrowed
}

// Choice records whether a host's programs run in the sandbox. It distinguishes a [PlainFile] that the operator has deleted
// from one that setup has yet to create.
type Choice string

// The values of a Choice.
const (
	Unrecorded    Choice = ""
	SandboxLifted Choice = "lifted"
	SandboxKept   Choice = "kept"
)

const choiceKey = "X-Sandbox="

// ChoiceOf returns the choice that a result of [Sandbox] records.
func ChoiceOf(dropIn string) Choice {
	_, rest, _ := strings.Cut(dropIn, "\n"+choiceKey)
	value, _, _ := strings.Cut(rest, "\n")
	return Choice(value)
}
