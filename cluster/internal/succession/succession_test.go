package succession

import (
	"testing"
	"time"
)

func TestArchiveOrdersTurnsOnlyIfAllCandidatesRankIt(t *testing.T) {
	const limit = time.Second
	revoked := quietResponse{Fitness{Priority: 1, CannotArchive: true, RanksArchive: true}, limit}
	current := quietResponse{Fitness{RanksArchive: true}, limit}
	for name, c := range map[string]struct {
		answers []quietResponse
		want    int
	}{
		"a silent primary":   {[]quietResponse{revoked, current, {}}, 1},
		"an older witness":   {[]quietResponse{revoked, current, {Fitness{Abstains: true}, limit}}, 1},
		"an older candidate": {[]quietResponse{revoked, {Quiet: limit}, {}}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			if got := turnOf(0, c.answers, limit); got != c.want {
				t.Errorf("turnOf(0, %+v) = %d, want %d", c.answers, got, c.want)
			}
		})
	}
}
