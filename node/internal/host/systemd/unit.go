package systemd

import (
	"fmt"
	"strings"
)

// Needs are what a configuration needs beyond what the unit's sandbox allows.
type Needs struct {
	Writes  []string // folders that lsnode or its application writes to, absolute
	Program bool     // an application runs under the node
}

// UserDropIn has the service run as a user.
func UserDropIn(user, group string) string {
	return fmt.Sprintf("[Service]\nUser=%s\nGroup=%s\n", user, group)
}

// UserOf returns the user of such a drop-in; "" of none.
func UserOf(dropIn string) string {
	for line := range strings.Lines(dropIn) {
		if user, ok := strings.CutPrefix(strings.TrimSpace(line), "User="); ok {
			return user
		}
	}
	return ""
}

// open are the folders below which the unit lets lsnode write by itself.
var open = []string{"/srv/", "/mnt/", "/var/lib/lsnode/"}

// Sandbox returns the drop-in that allows what is needed.
func Sandbox(needs Needs) string {
	home, writes := "yes", ""
	if needs.Program {
		home = "read-only" // where many applications have their program
	}
	for _, dir := range needs.Writes {
		if below(dir, "/home/", "/root/") {
			home = "no"
		}
		if !below(dir, open...) {
			writes += ` "-` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%").Replace(dir) + `"`
		}
	}
	text := "[Service]\nProtectHome=" + home + "\n"
	if writes != "" {
		text += "ReadWritePaths=" + writes + "\n"
	}
	if needs.Program { // languages that compile what they run want that
		text += "MemoryDenyWriteExecute=no\n"
	}
	return text
}

func below(dir string, parents ...string) bool {
	for _, parent := range parents {
		if strings.HasPrefix(dir+"/", parent) {
			return true
		}
	}
	return false
}

// Environment returns the lines of a service's environment, "NAME=VALUE", with others in place of those
// of the same name.
func Environment(lines, others []string) []string {
	name := func(line string) string { before, _, _ := strings.Cut(line, "="); return strings.TrimSpace(before) }
	at := map[string]int{}
	var all []string
	for _, line := range append(append([]string{}, lines...), others...) {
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
