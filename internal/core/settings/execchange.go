package settings

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"unicode"

	"github.com/lsnode/lsnode/node/config"
)

// execChange identifies a deploy on any host, although the hosts' commands may differ in details such as their own
// addresses. It maps each application setting that the deploy has changed to a digest of the edit.
type execChange map[string]string

// changeOf returns the change from one configuration to the next. It is empty if their application settings are equal.
func changeOf(from, to config.Config) execChange {
	change, before := execChange{}, execValues(from)
	for key, value := range execValues(to) {
		if value == before[key] {
			continue
		}
		// The added words suffice, so a host that has missed the preceding deploy gets the same digest.
		was, now := wordsOf(before[key], from.Name), wordsOf(value, to.Name)
		switch added, removed := without(now, was), without(was, now); {
		case len(added) > 0:
			change[key] = digest(append(added, "+"))
		case len(removed) > 0:
			change[key] = digest(append(removed, "-"))
		default:
			change[key] = digest([]string{value})
		}
	}
	return change
}

// wordsOf returns the set of words in a command, path or URL, without IPv4 addresses and the given host's name.
func wordsOf(value, host string) []string {
	separates := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("._-", r)
	}
	return set(slices.DeleteFunc(strings.FieldsFunc(value, separates), func(word string) bool {
		_, err := netip.ParseAddr(word)
		return err == nil || word == host || strings.HasPrefix(word, host+".")
	}))
}

func without(words, others []string) []string {
	return slices.DeleteFunc(slices.Clone(words), func(word string) bool { return slices.Contains(others, word) })
}

// failedChange is a deploy that has failed on a primary.
type failedChange struct {
	Change execChange `json:"change"`
	// Hosts holds, by node ID, the settings that the change has led to on each member that has made it. A member reports
	// its change only until its node restarts.
	Hosts map[string]execDigests `json:"hosts"`
}

// withOutcome returns the failed changes after a deploy on the primary, given that node's ID and the settings that it has tried.
// The change is empty if it is unknown.
func withOutcome(failures []failedChange, change execChange, primary string, tried execDigests, failed bool) []failedChange {
	failures = slices.Clone(failures)
	isSame := func(f failedChange) bool { return maps.Equal(f.Change, change) }
	if !failed {
		return slices.DeleteFunc(failures, func(f failedChange) bool { return isSame(f) || f.affects(primary, tried) })
	}
	if len(change) == 0 {
		return failures
	}
	record := failedChange{change, map[string]execDigests{}}
	if i := slices.IndexFunc(failures, isSame); i >= 0 { // the hosts of an earlier attempt are still affected
		maps.Copy(record.Hosts, failures[i].Hosts)
	}
	record.Hosts[primary] = tried
	failures = slices.Insert(slices.DeleteFunc(failures, isSame), 0, record)
	return failures[:min(len(failures), maxFailedReleases)]
}

// withMembers returns f with the members whose latest deploy has made the same change.
func (f failedChange) withMembers(members []Member) failedChange {
	hosts := map[string]execDigests{}
	maps.Copy(hosts, f.Hosts)
	for _, m := range members {
		if m.Report != nil && maps.Equal(m.Report.Change, f.Change) {
			hosts[m.ID] = m.Report.Exec
		}
	}
	return failedChange{f.Change, hosts}
}

// affects reports whether a member still has the settings that the change has given it.
func (f failedChange) affects(id string, settings execDigests) bool {
	return f.Hosts[id] != nil && maps.Equal(f.Hosts[id], settings)
}

// restoringFlags returns the flags that undo the change on a successor, or "" unless it is affected and the primary is not.
func (f failedChange) restoringFlags(primary config.Config, primaryID string, successor Member) (flags string) {
	current := execDigestsOf(primary)
	if successor.Report == nil || !f.affects(successor.ID, successor.Report.Exec) || f.affects(primaryID, current) {
		return ""
	}
	differing := differingKeys(successor.Report.Exec, current)
	keys := slices.DeleteFunc(slices.Clone(differing), func(key string) bool { return f.Change[key] == "" })
	if len(keys) == 0 { // another setting has repaired the release on the primary
		keys = differing
	}
	for _, key := range keys {
		if f.variesByHost(key) {
			flags += " --" + key + " VALUE_FOR_THAT_HOST"
		} else {
			flags += flagOf(primary, key, onThePrimary)
		}
	}
	return flags
}

// variesByHost reports whether the affected members have different values for a setting.
func (f failedChange) variesByHost(key string) bool {
	values := map[string]bool{}
	for _, settings := range f.Hosts {
		values[settings[key]] = true
	}
	return len(values) > 1
}
