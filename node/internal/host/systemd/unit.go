package systemd

import (
	"fmt"
	"strings"
)

// Needs lists what a configuration requires beyond the unit's default sandbox.
type Needs struct {
	Writes  []string // absolute paths of directories that lsnode or the application writes to
	Program bool     // the node runs an application as a child process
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
		home = "read-only" // many applications are installed in a home directory
	}
	for _, dir := range needs.Writes {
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
	if needs.Program { // JIT compilers need writable executable memory
		text += "MemoryDenyWriteExecute=no\n"
	}
	return text
}

func isUnder(dir string, parents ...string) bool {
	for _, parent := range parents {
		if strings.HasPrefix(dir+"/", parent) {
			return true
		}
	}
	return false
}

// Environment merges two lists of NAME=VALUE lines. A line in overrides replaces the line with the same
// name, or is appended.
func Environment(lines, overrides []string) []string {
	name := func(line string) string { before, _, _ := strings.Cut(line, "="); return strings.TrimSpace(before) }
	at := map[string]int{}
	var all []string
	for _, line := range append(append([]string{}, lines...), overrides...) {
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		if i, ok := at[name(line)]; ok && line[0] != '#' {
			all[i] = line
			continue
		}
		at[name(line)] = len(all)
		all = append(all, line)
	}
	return all
}
