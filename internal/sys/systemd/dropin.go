//go:build linux

package systemd

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Directive is one assignment in a drop-in's section [Service].
type Directive struct {
	File       string // the drop-in's name, without its directory
	Key, Value string
}

// String returns a description such as "User=app in user.conf".
func (d Directive) String() string { return d.Key + "=" + d.Value + " in " + d.File }

// DropIns holds the directives of a unit's drop-ins in the order in which systemd applies them: by the files' names,
// and then by line.
type DropIns []Directive

// singleValued lists the keys of [UserDropIn] and [Sandbox] for which only the last assignment counts.
var singleValued = []string{"User", "Group", "ProtectHome", "ProtectSystem", "MemoryDenyWriteExecute"}

// DropInNames returns the names of the drop-ins in dir, sorted. That includes drop-ins without a section [Service].
func DropInNames(dir string) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".conf" && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

// ReadDropIns reads the drop-ins in dir. It skips unreadable files.
func ReadDropIns(dir string) (all DropIns) {
	for _, name := range DropInNames(dir) {
		text, _ := os.ReadFile(filepath.Join(dir, name))
		all = append(all, parseDropIn(name, string(text))...)
	}
	return all
}

// parseDropIn returns the directives in the section [Service]. systemd ignores a service's directives elsewhere.
func parseDropIn(name, text string) (all DropIns) {
	inService := false
	for _, line := range logicalLines(text) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "[") {
			inService = line == "[Service]"
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if key = strings.TrimSpace(key); ok && inService && !strings.ContainsAny(key, "#;") {
			all = append(all, Directive{File: name, Key: key, Value: strings.TrimSpace(value)})
		}
	}
	return all
}

// logicalLines omits comments, and joins each line that ends with a backslash to the next. Like systemd, it
// accepts any line ending and UTF-8's byte order mark, but not UTF-16.
func logicalLines(text string) (lines []string) {
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
	var start string
	for line := range strings.Lines(text) {
		if trimmed := strings.TrimSpace(line); strings.HasPrefix(trimmed, "#") || strings.HasPrefix(trimmed, ";") {
			continue
		}
		line = strings.TrimSuffix(line, "\n")
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
			start += strings.TrimSuffix(line, `\`) + " "
		} else {
			lines, start = append(lines, start+line), ""
		}
	}
	return append(lines, start)
}

// Custom returns the operator's last directive for a key of the sandbox.
func (all DropIns) Custom(key string) (last Directive, set bool) {
	for _, d := range all {
		if d.Key == key && d.File != PlainFile && d.File != SandboxFile {
			last, set = d, true
		}
	}
	return last, set
}

// valueAfter returns the last value that the drop-ins after the named one give a key.
func (all DropIns) valueAfter(name, key string) (value string, set bool) {
	for _, d := range all {
		if d.File > name && d.Key == key {
			value, set = d.Value, true
		}
	}
	return value, set
}

// AccountAfter returns the account that the service runs as if the named drop-in selects u. Later drop-ins can replace
// its user, its group or both.
func (all DropIns) AccountAfter(name string, u User) (_ User, err error) {
	group, groupSet := all.valueAfter(name, "Group")
	if user, userSet := all.valueAfter(name, "User"); userSet {
		if !groupSet {
			group = u.Group
		}
		if u, err = FindUser(cmp.Or(user, "root")); err != nil {
			return u, err
		}
	}
	if group == "" || group == u.Group {
		return u, nil
	}
	return u.withGroup(group)
}

// Account returns the account that the service runs as, with its supplementary groups.
func (all DropIns) Account() (User, error) {
	const packaged = "lsnode" // the user and group in deploy/lsnode.service
	withUnit := append(DropIns{{File: Unit, Key: "User", Value: packaged}, {File: Unit, Key: "Group", Value: packaged}}, all...)
	u, err := withUnit.AccountAfter("", User{})
	if err != nil {
		return u, err
	}
	var supplementary []string
	for _, d := range all {
		switch {
		case d.Key != "SupplementaryGroups":
		case d.Value == "":
			supplementary = nil
		default:
			supplementary = append(supplementary, strings.Fields(d.Value)...)
		}
	}
	for _, name := range supplementary {
		member, err := u.withGroup(name)
		if err != nil {
			return u, err
		}
		u.groups = append(u.groups, member.gid)
	}
	return u, nil
}

// Conflict is a pair of directives that give one key different values.
type Conflict struct{ Winner, Loser Directive }

// OverruledBy returns the conflicts that the named drop-in wins if it has the given text.
func (all DropIns) OverruledBy(name, text string) (conflicts []Conflict) {
	last := map[string]Directive{}
	for _, d := range all {
		if d.File != name && d.File != PlainFile && slices.Contains(singleValued, d.Key) {
			last[d.Key] = d
		}
	}
	for _, own := range parseDropIn(name, text) {
		if other, ok := last[own.Key]; ok && other.File < name && normalBoolean(other.Value) != normalBoolean(own.Value) {
			conflicts = append(conflicts, Conflict{Winner: own, Loser: other})
		}
	}
	return conflicts
}

// normalBoolean converts systemd's spellings of a boolean to "yes" or "no", and returns other values unchanged.
func normalBoolean(value string) string {
	switch strings.ToLower(value) {
	case "1", "yes", "true", "on":
		return "yes"
	case "0", "no", "false", "off":
		return "no"
	}
	return value
}
