package dbfile

import (
	"testing"

	"github.com/lsnode/lsnode/walstream"
)

func TestCommitsCountAsDeliveredOnlyWithAllEvidence(t *testing.T) {
	for name, change := range map[string]func(*observation){
		"the count is an estimate":          func(s *observation) { s.exact = false },
		"the log has diverged":              func(s *observation) { s.DivergedTail = true },
		"the takeover was at the log's end": func(s *observation) { s.takeover = s.last },
	} {
		s := observation{last: walstream.Position{TXID: 5}, takeover: walstream.Position{TXID: 6}, commits: 3, exact: true}
		change(&s)
		exact := s.exact
		if all, err := new(Database).discountDelivered(t.Context(), &s); all || err != nil || s.commits != 3 || s.exact != exact {
			t.Errorf("%s: %d of 3 commits are left, exactly: %t (%v)", name, s.commits, s.exact, err)
		}
	}
}
