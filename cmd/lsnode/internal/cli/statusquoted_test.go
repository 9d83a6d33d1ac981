package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStatusPrintsEachErrorOfTheArchiveOnce(t *testing.T) {
	st := api.Status{
		Archive: api.Archive{URL: "s3://b", State: api.ArchiveFailing, Reason: "open: timeout",
			Databases: []api.ArchiveDatabase{{Name: "a", Error: "put: refused\nread: damaged"}, {Name: "b", Error: "list: denied"}},
			Vote:      &api.ArchiveVote{State: api.VoteUnreachable, Error: "vote: reset"}},
		Problems: []api.Finding{{Message: "failing: open: timeout"}, {Message: "failing: put: refused read: damaged"},
			{Message: "vote: reset", Code: api.CodeVoteUnreachable}},
	}
	var b strings.Builder
	testenv.Must(t, writeStatus(&b, false, st))
	for _, text := range []string{"open: timeout", "put: refused", "list: denied", "vote: reset"} {
		if count := strings.Count(b.String(), text); count != 1 {
			t.Errorf("%q appears %d times in:\n%s", text, count, &b)
		}
	}
}

func TestStatusPrintsAnOutageOnceForAllDatabases(t *testing.T) {
	st := api.Status{Archive: api.Archive{URL: "s3://b", State: api.ArchiveFailing,
		Databases: []api.ArchiveDatabase{{Name: "z", Error: "read z/1.ltx: damaged"}}}}
	for name := range strings.SplitSeq("a b c d e f g h", " ") {
		st.Archive.Databases = append(st.Archive.Databases, api.ArchiveDatabase{Name: name, Error: "put " + name + "/2.ltx: connection refused"})
	}
	for _, st.Problems = range [][]api.Finding{nil, {{Message: "failing: put a/2.ltx: connection refused"}}} {
		var b strings.Builder
		testenv.Must(t, writeStatus(&b, false, st))
		for _, text := range []string{"connection refused", "damaged", "b, c, d, e, f and 2 more: the same cause as for a"} {
			if count := strings.Count(b.String(), text); count != 1 {
				t.Errorf("%q appears %d times in:\n%s", text, count, &b)
			}
		}
	}
}
