package systemd

import (
	"fmt"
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
}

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

// writableDirs lists the directories that the unit allows lsnode to write to by default.
var writableDirs = []string{"/srv/", "/mnt/", "/var/lib/lsnode/"}

// Sandbox returns a systemd drop-in that relaxes the unit's sandbox only as far as the configuration
// requires.
func Sandbox(needs Needs) string {
	home, writes := "yes", ""
	if needs.Program {
		// Let the service read home directories instead of hiding them, because many applications are installed
		// there.
		home = "read-only"
	}
	for _, dir := range slices.Concat(needs.Writes, needs.Extra) {
		if isUnder(dir, "/home/", "/root/") {
			home = "no"
		}
		if !isUnder(dir, writableDirs...) {
			writes += ` "-` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(dir) + `"`
		}
	}
	text := "[Service]\nProtectHome=" + home + "\n"
	if writes != "" {
		text += "ReadWritePaths=" + writes + "\n"
	}
	// Allow writable, executable memory, because the user's application runs in this service and may have a JIT
	// compiler.
	if needs.Program {
		text += "MemoryDenyWriteExecute=no\n"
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

func isUnder(dir string, parents ...string) bool {
	for _, parent := range parents {
		if strings.HasPrefix(dir+"/", parent) {
			return true
		}
	}
	return false
}
