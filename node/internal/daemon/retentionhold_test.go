package daemon

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/archiving/retention"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Nothing expires while a member's retention is unknown, even after the members' time to report it.
func TestUnknownMemberHoldsOldHistory(t *testing.T) {
	virtualtest.Run(t, testUnknownMemberHoldsOldHistory)
}

func testUnknownMemberHoldsOldHistory(t *testing.T) {
	k := newTestArchive(t)
	exists := k.addOldHistory()
	first, second := k.config(), k.config()
	first.ArchivePolicy = policy.Policy{Retention: 200 * year, Grace: time.Millisecond}
	n1 := start(t, first)
	k.awaitRecord(n1, 200*year)
	second.Name, second.Peers, second.Nonvoter, second.ArchivePolicy.Retention = "n2", []string{n1.peer()}, true, 200*year
	n2 := start(t, second)
	n1.waitFor("progress", func() bool { return n1.archived().TXID != "" })
	n2.stop()
	n1.stop()
	r, version, err := retention.Read(t.Context(), k.store)
	testenv.Must(t, err)
	r.Periods[0], r.Members, r.Hold = year, nil, 0
	_, err = retention.Write(t.Context(), k.store, r, version)
	testenv.Must(t, err)

	first.ArchivePolicy.Retention = year
	start(t, first).awaitRetention(year, true, "every member has reported")
	time.Sleep(settings.TTL + 2*time.Minute)
	if !exists() {
		t.Error("old history has expired, although n2 may have a longer retention")
	}
}
