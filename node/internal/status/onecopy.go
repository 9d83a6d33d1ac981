package status

import (
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// OneCopy describes the record of writes that were confirmed with one copy. It is zero unless a voter lacks them.
type OneCopy struct {
	Holder  string   // the name of the last primary, which has the writes
	Lacking []string // the names of the voting hosts that may lack them
}

// lacksConfirmed records that hosts cannot take over. The primary reports that, or every node if there is none.
func (f *findings) lacksConfirmed(st api.Status, record OneCopy) {
	reportedByPrimary := st.Primary != "" && st.Primary != st.Node
	if len(record.Lacking) == 0 || reportedByPrimary || st.MissedRecovery {
		return
	}
	lacking := strings.Join(record.Lacking, " and ")
	remedy := "let " + lacking + " catch up"
	if st.Primary == "" {
		remedy = "start " + record.Holder + " or repair the network"
	}
	remedy += ". If " + record.Holder + " is permanently lost, run lsnode remove " + record.Holder + ", which loses those writes"
	f.add(health.KindDatabase, true, remedy, "%s cannot take over without the writes that %s has confirmed with one copy",
		lacking, record.Holder)
}
