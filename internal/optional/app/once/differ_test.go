package once

import (
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func (w *fakeCluster) PrimaryCalls() []Call { return w.primaryCalls }

func TestFollowerFailsOnlyIfThePrimaryHasRestartedWithOtherFiles(t *testing.T) {
	own := Call{Digest: "migrate", ID: "b", Portable: "p"}
	other := Call{Digest: "migrate", ID: "a"}
	for name, c := range map[string]struct {
		primary        []Call
		named, promote bool
		fails          bool
	}{
		"other files":             {primary: []Call{other}, fails: true},
		"no call yet":             {},
		"only an earlier command": {primary: []Call{{Digest: "seed", ID: "a"}}},
		"lagging state":           {primary: []Call{other, own}},
		"another interpreter":     {primary: []Call{{Digest: "migrate", ID: "a", Portable: "p"}}},
		"--id":                    {primary: []Call{other}, named: true},
		"--promote":               {primary: []Call{other}, promote: true},
	} {
		runCase(t, name, func(t *testing.T, w *fakeCluster) {
			w.primaryCalls = c.primary
			call := w.call(t, "n2", api.Once{ID: own.ID, Digest: own.Digest, Portable: own.Portable, Checksum: !c.named, Promote: c.promote})
			if c.fails {
				call.want(api.OnceFailed, "differ between the hosts")
			} else {
				call.want(api.OnceWaiting, "runs on the primary")
			}
		})
	}
	runCase(t, "a release that has run", func(t *testing.T, w *fakeCluster) {
		w.primaryCalls = []Call{other}
		req := api.Once{ID: own.ID, Digest: own.Digest, Checksum: true}
		w.call(t, "n1", req).finish(0)
		w.call(t, "n2", req).want(api.OnceDone, "already run")
	})
}
