// Package traits declares, once, how lsnode treats each setting: whether it names a key file, belongs to one host, is meant
// for one start, and so on. Setup, "lsnode config check" and a reload derive their lists of settings from one table.
//
// The package knows nothing about a setting's type, default or help, which the flags in cmd/lsnode/internal/cli declare. A test there
// fails if a flag of "run", "join" or "setup" has no row.
package traits

import "slices"

// Trait is a set of properties of a setting.
type Trait uint32

// The traits, in groups: the kind of value, the scope, the lifetime, the subject, the role, and the command that reads it.
const (
	// Path is a path that setup accepts only if it is absolute.
	Path Trait = 1 << iota
	// KeyFile names a file with keys or other secrets. The service must be able to read it, and an export has only its path.
	KeyFile
	// Address is an address of the node. It belongs to one host unless its host part is empty, a wildcard or loopback.
	Address
	// Program is a shell command that the node supervises.
	Program
	// Hook is a shell command that the node runs at an event, with all of the node's variables.
	Hook
	// MayHoldSecret is a command or a URL that can contain a password. Setup hides a configuration file with such a setting from
	// other users. It does not judge the value, because a secret can be any argument, or a webhook's path.
	MayHoldSecret

	// OneHost describes a single host, or is set on a single host. A new host does not copy it.
	OneHost
	// Identity identifies a host or locates its data. A host keeps it when an exported file replaces its settings.
	Identity
	// Perishable is harmful once it is outdated, so an exported file's configuration omits it. An old retention would
	// delete history, and an old URL would send a new primary's backups to an abandoned archive.
	Perishable

	// OneStart is meant for one start. A new host does not copy it, and a successful wait removes it.
	OneStart
	// Bootstrap applies only while a cluster is created or recovered. A new host does not copy it, and a member's setup
	// ignores it.
	Bootstrap
	// Discovery tells a node how to find its cluster. A member stores a new value without a restart.
	Discovery

	// Application concerns only the application, so "lsnode restart-app" applies it without restarting the node.
	Application
	// Serving belongs to running or proxying the application. The way back from a first --exec drops it.
	Serving
	// Databases selects the files that the node replicates.
	Databases
	// ArchiveAccess decides which archive the host must be able to write to.
	ArchiveAccess

	// NeverPrimary, if it is true, keeps the node from becoming primary.
	NeverPrimary
	// ReadReplica, if it is true, makes the node a read replica.
	ReadReplica
	// WitnessIgnores marks a setting with key files that a witness does not read.
	WitnessIgnores

	// NotStored is a flag that setup handles itself, instead of copying it to the configuration file.
	NotStored
	// Mode selects what setup does, and changes nothing on the host.
	Mode
	// Client is a key that only client commands use. A node may share their configuration file, and ignores the key silently.
	Client
)

// row describes one setting.
type row struct {
	name   string // the flag's name, without dashes
	traits Trait
	needs  []string // the setting has an effect only if one of these is set
}

// find returns a setting's row, or an empty row for an unknown name.
func find(name string) row {
	if i := slices.IndexFunc(table, func(r row) bool { return r.name == name }); i >= 0 {
		return table[i]
	}
	return row{}
}

// Known reports whether the table has a row for a setting.
func Known(name string) bool { return find(name).name != "" }

// Has reports whether a setting has at least one of the traits. It is false for an unknown name.
func Has(name string, traits Trait) bool { return find(name).traits&traits != 0 }

// With returns the settings that have at least one of the traits, in the table's order.
func With(traits Trait) (names []string) {
	for _, r := range table {
		if r.traits&traits != 0 {
			names = append(names, r.name)
		}
	}
	return names
}

// Needs returns the settings of which one must be set for the named setting to have an effect. It returns nil if there
// is no such condition.
func Needs(name string) []string { return slices.Clone(find(name).needs) }

// All returns the names of all settings in the table.
func All() (names []string) {
	for _, r := range table {
		names = append(names, r.name)
	}
	return names
}
