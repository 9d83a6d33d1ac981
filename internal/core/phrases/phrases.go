// Package phrases holds the wording on which released versions base decisions, because they have no [api.Code]. Messages
// must keep these phrases for older readers. The functions derive the typed values from an older version's messages.
package phrases

import (
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// VoteUnreachable starts the problem of a host that cannot use the archive's vote.
	VoteUnreachable = "the archive is a voter, and"
	// CauseSeparator precedes the cause in the problem of a node that reaches no primary.
	CauseSeparator = ": "
	// UnreachableRemedy is the advice for such a node, unless the node has advice for the whole cluster.
	UnreachableRemedy = "check its network and its log, and see docs/troubleshooting.md"
	// ArchiveRecovered appears in the archive's problem if a disaster recovery has replaced the node's cluster.
	ArchiveRecovered = "it was bootstrapped from the archive at epoch"
	// RenamedAside starts the stored warning about a file that was in a replica's way.
	RenamedAside = "another file was in the replica's way and could not be quarantined"
)

// finalRefusals appear in the errors of databases that stay refused until an operator acts.
var finalRefusals = []string{
	"its content matches no state in the primary's log",
	"the hosts have different files",
	"access is denied: lsnode must be able to read and write the database, its -wal and its -shm",
	"it is not a SQLite database",
	"it is encrypted, or not a SQLite database",
	"it is not a regular file",
	"it requires a newer version of SQLite",
}

// Typed returns another node's problem with the Code and Cause that an older version omits, and with this version's Kind.
func Typed(p api.Finding) api.Finding {
	switch {
	case p.Code == api.CodeMissingFlag:
		p.Kind = health.KindApplication
	case p.Code != "" || p.Cause != "":
	case strings.HasPrefix(p.Message, VoteUnreachable):
		p.Code = api.CodeVoteUnreachable
	case p.Kind == health.KindPrimary:
		_, p.Cause, _ = strings.Cut(p.Message, CauseSeparator)
	}
	return p
}

// ErrorCode returns the code of a database's error that an older version has sent, or "".
func ErrorCode(text string) api.Code {
	if slices.ContainsFunc(finalRefusals, func(phrase string) bool { return strings.Contains(text, phrase) }) {
		return api.CodeNeedsOperator
	}
	return ""
}

// WarningCode returns the code of a database's warning that an older version has stored, or "".
func WarningCode(text string) api.Code {
	switch {
	case strings.HasPrefix(text, RenamedAside):
		return api.CodeRenamedAside
	case strings.HasPrefix(text, "the file went back"), strings.HasPrefix(text, "the file lost"):
		return api.CodeCommitsLost
	}
	return ""
}
