package archiving

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A refused connection shows that the primary is gone. Silence does not, so the survey must outlast a quiet site's pauses.
func TestSurveyAwaitsRareUploadsOnlyIfAFirewallMayHideThePrimary(t *testing.T) {
	const host, epoch, pause = "10.0.0.2", 3, 25 * time.Second
	for name, hidden := range map[string]bool{"firewall": true, "vacant address": false} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			ctx, st, token := virtualtest.Context(t), store.NewMemory(nil), secure.NewToken()
			if hidden {
				virtualtest.NetworkOf(t).Cut("127.0.0.1", host)
			}
			members := []owner.Member{{Name: "n1", Address: host + ":7400"}}
			testenv.Must(t, owner.ClaimForEpoch(ctx, st, "c", 1, epoch, members, owner.Expect{}, token.ArchiveKey()))
			upload := func(txid walstream.TXID) {
				key := layout.EpochFolder("app", epoch, false).Key(layout.Segment{Min: txid, Max: txid})
				if err := st.Put(ctx, key, store.Bytes(nil), nil); err != nil {
					t.Error(err)
				}
			}
			upload(2)
			time.Sleep(pause)
			upload(3)
			defer time.AfterFunc(pause, func() { upload(4) }).Stop()

			survey, err := SurveyOwner(ctx, st, token, time.Second)
			testenv.Must(t, err)
			if survey.Uploading != hidden {
				t.Errorf("the survey finds uploads = %t, want %t", survey.Uploading, hidden)
			}
		})
	}
}
