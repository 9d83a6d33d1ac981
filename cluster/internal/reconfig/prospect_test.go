package reconfig

import "testing"

func TestProspectOfANonVoter(t *testing.T) {
	for name, c := range map[string]struct {
		others           electorate
		witness, keepsUp bool
		want             Prospect
	}{
		"second host":                    {electorate{voters: 1, keepers: 1}, false, false, NotDue},
		"second host with a tie-breaker": {electorate{voters: 1, keepers: 1, tieBreaker: true}, false, true, Due},
		"third host":                     {electorate{voters: 1, keepers: 1, ready: 1}, false, false, Due},
		"the other host lags":            {electorate{voters: 1, keepers: 1, lagging: 1}, false, true, NotDue},
		"both hosts lag":                 {electorate{voters: 1, keepers: 1, lagging: 1}, false, false, Undecided},
		"the other host already votes":   {electorate{voters: 2, keepers: 2}, false, true, Due},
		"fourth host":                    {electorate{voters: 3, keepers: 3}, false, true, Due},
		"witness of one host":            {electorate{voters: 1, keepers: 1, lagging: 1}, true, true, NotDue},
		"witness of two hosts":           {electorate{voters: 1, keepers: 1, ready: 1}, true, true, Due},
		"witness of three hosts":         {electorate{voters: 3, keepers: 3}, true, true, NotDue},
		"second witness":                 {electorate{voters: 3, keepers: 2, witnessVotes: true}, true, true, NotDue},
	} {
		if got := c.others.prospect(c.witness, c.keepsUp); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
