//go:build linux

package systemd

import (
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Needs lists what a node's configuration requires beyond the default sandbox of the systemd unit.
type Needs struct {
	Writes []string // absolute paths of directories that lsnode or the application writes to
	// Extra lists further directories that the operator wants to be writable. The configuration file does not
	// mention them, so the list is stored in the generated systemd drop-in.
	Extra   []string
	Program bool // the node runs an application as a child process
	Strict  bool // the effective ProtectSystem is "strict"
	Choice  Choice
	DropIns DropIns // the installed ones
}

// PrivateTmp reports whether the service has its own /tmp and /var/tmp, as far as that depends on n.Choice.
func (n Needs) PrivateTmp() bool {
	d, set := n.DropIns.Custom("PrivateTmp")
	requested := set && normalBoolean(d.Value) != "no"
	return n.Choice != SandboxLifted || requested
}

// Check rejects a directory that [Sandbox] would have to list but cannot, because ReadWritePaths has no escape for a
// line break.
func (n Needs) Check() error {
	for _, dir := range slices.Concat(n.Writes, n.Extra) {
		if n.mustList(dir) && hasLineBreak(dir) {
			return fmt.Errorf("directory %q has a line break, so systemd cannot make it writable under ProtectSystem=strict; rename it", dir)
		}
	}
	return nil
}

// mustList reports whether the service can write to dir only if ReadWritePaths names it.
func (n Needs) mustList(dir string) bool { return n.Strict && !isUnder(dir, writableDirs...) }

// hasLineBreak reports whether text has a character at which systemd ends a line.
func hasLineBreak(text string) bool { return strings.ContainsAny(text, "\n\r\x00") }

// UserDropIn returns a drop-in that runs the service as the given user and group.
func UserDropIn(user, group string) string {
	return fmt.Sprintf("[Service]\nUser=%s\nGroup=%s\n", user, group)
}

// UserOf returns the user set by a drop-in, or "" if it sets none.
func UserOf(dropIn string) string {
	for line := range strings.Lines(dropIn) {
		if user, ok := strings.CutPrefix(strings.TrimSpace(line), "User="); ok {
			return user
		}
	}
	return ""
}

// writableDirs lists the directories that the unit keeps writable even under ProtectSystem=strict.
var writableDirs = []string{"/srv/", "/mnt/", "/var/lib/lsnode/"}

// Sandbox returns a systemd drop-in that relaxes the unit's sandbox only as far as the configuration
// requires.
//
// It lifts the protection of a whole tree, because ReadWritePaths is a bind mount that stays with a directory when the
// directory is replaced, and keeps the service on a volume that the host has unmounted. Only a unit with
// ProtectSystem=strict gets ReadWritePaths, because it cannot write otherwise. The list omits a directory that
// [Needs.Check] rejects.
//
// If the sandbox is lifted, the result adds no restriction, and overrules the operator only to keep a directory writable.
func Sandbox(needs Needs) string {
	home, system, writes := "ProtectHome=yes\n", "", ""
	jit := needs.Program
	if needs.Choice == SandboxLifted {
		home = ""
		if _, set := needs.DropIns.Custom("MemoryDenyWriteExecute"); set {
			jit = false
		}
		if needs.Strict {
			writes = "-/srv -/mnt" // PlainService has reset the unit's list
		}
	} else if needs.Program {
		// Let the service read home directories instead of hiding them, because many applications are installed
		// there.
		home = "ProtectHome=read-only\n"
	}
	for _, dir := range slices.Concat(needs.Writes, needs.Extra) {
		for _, path := range []string{dir, resolve(dir)} {
			if isUnder(path, "/home/", "/root/", "/run/user/") {
				home = "ProtectHome=no\n"
			}
			if isUnder(path, "/etc/", "/usr/", "/boot/", "/efi/") {
				system = "ProtectSystem=no\n"
			}
		}
		if needs.mustList(dir) && !hasLineBreak(dir) {
			writes += ` "-` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(dir) + `"`
		}
	}
	text := "[Service]\n" + home + system
	if writes != "" {
		text += "ReadWritePaths=" + writes + "\n"
	}
	// Allow writable, executable memory, because the user's application runs in this service and may have a JIT
	// compiler.
	if jit {
		text += "MemoryDenyWriteExecute=no\n"
	}
	if needs.Choice != Unrecorded {
		text += choiceKey + string(needs.Choice) + "\n"
	}
	for _, dir := range needs.Extra {
		text += extraKey + strconv.Quote(dir) + "\n"
	}
	return text
}

// extraKey stores the operator's extra writable directories in a systemd drop-in, so that [ExtraOf] can read
// them back. systemd ignores keys that start with "X-".
const extraKey = "X-Writable="

// ExtraOf returns the additional writable directories that the operator named. It reads them from the text of a
// systemd drop-in that [Sandbox] created.
func ExtraOf(dropIn string) (dirs []string) {
	for line := range strings.Lines(dropIn) {
		if quoted, ok := strings.CutPrefix(strings.TrimSpace(line), extraKey); ok {
			if dir, err := strconv.Unquote(quoted); err == nil {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// AfterMounts returns a drop-in that orders the service after every mount at or above dirs, including mounts that are
// configured later. It does not require them, so that a missing volume affects only its own databases.
func AfterMounts(dirs []string) string {
	var lines []string
	for _, dir := range dirs {
		for dir = resolve(dir); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			lines = append(lines, "After="+mountUnit(dir)+"\n")
		}
	}
	slices.Sort(lines)
	return "[Unit]\n" + strings.Join(slices.Compact(lines), "")
}

// mountUnit returns the name of the unit that mounts dir, as "systemd-escape --path --suffix=mount" does.
func mountUnit(dir string) (name string) {
	for i, c := range []byte(strings.TrimPrefix(dir, "/")) {
		switch {
		case c == '/':
			name += "-"
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '_', c == ':', c == '.' && i > 0:
			name += string(rune(c))
		default:
			name += fmt.Sprintf(`\x%02x`, c)
		}
	}
	return name + ".mount"
}

// resolve follows the symbolic links in the part of path that exists.
func resolve(path string) string {
	path = filepath.Clean(path)
	if target, err := filepath.EvalSymlinks(path); err == nil || path == filepath.Dir(path) {
		return target
	}
	return filepath.Join(resolve(filepath.Dir(path)), filepath.Base(path))
}

func isUnder(dir string, parents ...string) bool {
	for _, parent := range parents {
		if strings.HasPrefix(dir+"/", parent) {
			return true
		}
	}
	return false
}
