package archiving

import (
	"reflect"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// The combined status has the progress of the most advanced destination and the state of the worst one.
func TestCombineStatus(t *testing.T) {
	const five, nine = "0000000000000005", "0000000000000009"
	place := func(url string, rows ...api.ArchiveDatabase) api.ArchivePlace {
		p := api.ArchivePlace{URL: url, State: api.ArchiveOK}
		for _, db := range rows {
			state := api.ArchiveOK
			if db.Error != "" {
				state = api.ArchiveFailing
			} else if db.BacklogSeconds > 10 {
				state = api.ArchiveLagging
			}
			AddDatabaseStatus(&p, db, state)
		}
		return p
	}
	good := api.ArchiveDatabase{Name: "app", TXID: nine, ProvenTXID: five, ProvenAt: "now"}
	unreachable := api.ArchiveDatabase{Name: "app", TXID: five, Backlog: 4, BacklogSeconds: 400, Error: "no such host"}
	late := api.ArchiveDatabase{Name: "app", TXID: five, Backlog: 4, BacklogSeconds: 400}
	goodWithError := good
	goodWithError.Error = "a: no such host"

	if got, want := CombineStatus([]api.ArchivePlace{place("a", unreachable)}), (api.Archive{URL: "a", State: api.ArchiveFailing, Databases: []api.ArchiveDatabase{unreachable}}); !reflect.DeepEqual(got, want) {
		t.Errorf("one place: %+v, want %+v", got, want)
	}
	for _, tt := range []struct {
		name   string
		places []api.ArchivePlace
		state  api.ArchiveState
		db     api.ArchiveDatabase
	}{
		{"both do well", []api.ArchivePlace{place("a", good), place("b", good)}, api.ArchiveOK, good},
		{"the first is away", []api.ArchivePlace{place("a", unreachable), place("b", good)}, api.ArchiveFailing, goodWithError},
		{"the second is slow", []api.ArchivePlace{place("a", good), place("b", late)}, api.ArchiveLagging, good},
	} {
		want := api.Archive{URL: "a", State: tt.state, Databases: []api.ArchiveDatabase{tt.db}, Places: tt.places}
		if got := CombineStatus(tt.places); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", tt.name, got, want)
		}
	}
}
