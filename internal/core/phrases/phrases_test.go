package phrases

import (
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// The messages in these tests come from released versions, so they must never change.
func TestReleasedProblemsAreUnderstood(t *testing.T) {
	for _, want := range []api.Finding{
		{Kind: "archive", Message: "the archive is a voter, and n2 cannot reach it: timeout", Code: api.CodeVoteUnreachable},
		{Kind: "archive", Message: "the archive s3://b is failing on n2: timeout"},
		{Kind: "primary", Message: "n2 cannot reach a writable primary: open app: denied", Cause: "open app: denied"},
		{Kind: "primary", Message: "n2 cannot reach a writable primary"},
	} {
		if got := Typed(api.Finding{Kind: want.Kind, Message: want.Message}); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	if want := "check its network and its log, and see docs/troubleshooting.md"; UnreachableRemedy != want {
		t.Errorf("the remedy is %q, but released nodes compare it with %q", UnreachableRemedy, want)
	}
}

func TestTypedValueOutranksTheMessage(t *testing.T) {
	want := api.Finding{Kind: "primary", Message: "n2: no primary", Cause: "no majority"}
	if got := Typed(want); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestReleasedWarningsAreUnderstood(t *testing.T) {
	for text, want := range map[string]api.Code{
		"another file was in the replica's way and could not be quarantined, so it was renamed to /a.db.replaced-*": api.CodeRenamedAside,
		"the file went back to transaction 7":                        api.CodeCommitsLost,
		"the file lost its WAL":                                      api.CodeCommitsLost,
		"the file was replaced, and its content is now the database": "",
	} {
		if got := WarningCode(text); got != want {
			t.Errorf("WarningCode(%q) = %q, want %q", text, got, want)
		}
	}
}
