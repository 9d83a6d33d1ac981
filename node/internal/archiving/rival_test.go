package archiving

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
)

func TestJudgeTellsResetFromCopy(t *testing.T) {
	type record = owner.Owner
	admit, refuse, overtake := ruling{}, ruling{refusal: "yes"}, ruling{overtake: true}
	reset := ruling{watch: true, overtake: true}
	for name, tt := range map[string]struct {
		epoch  uint64 // in the record; the claimant is in epoch 5
		change func(*claimant, *record)
		want   ruling
	}{
		"restart":                          {4, func(*claimant, *record) {}, admit},
		"upgrade":                          {4, func(_ *claimant, o *record) { o.Term = owner.Term{} }, admit},
		"own term":                         {5, func(c *claimant, o *record) { o.Term, c.held = c.term, true }, admit},
		"moved after a stop":               {4, func(c *claimant, o *record) { c.address, o.Term.Stopped = "b", true }, admit},
		"moved or freshly copied":          {4, func(c *claimant, _ *record) { c.address = "b" }, ruling{watch: true}},
		"reset":                            {7, func(*claimant, *record) {}, reset},
		"reset to the same epoch":          {5, func(*claimant, *record) {}, reset},
		"reset of an older version":        {5, func(_ *claimant, o *record) { o.Term = owner.Term{} }, reset},
		"image replaces a stopped host":    {7, func(c *claimant, o *record) { c.address, o.Term.Stopped = "b", true }, overtake},
		"copy":                             {7, func(c *claimant, _ *record) { c.address = "b" }, refuse},
		"copy after restarts":              {4, func(c *claimant, _ *record) { c.refusedAt = 4 }, refuse},
		"copy while the original restarts": {7, func(c *claimant, o *record) { c.refusedAt, o.Term.Stopped = 7, true }, refuse},
		"displaced while running":          {7, func(c *claimant, _ *record) { c.held = true }, refuse},
		"adopted":                          {1e6, func(c *claimant, o *record) { c.refusedAt, o.Term.Node = 7, "" }, overtake},
		"long after an adoption":           {1e6, func(c *claimant, _ *record) { c.refusedAt, c.epoch = 7, 1e6+1 }, admit},
		"rehearsal after an adoption":      {1e6, func(c *claimant, o *record) { c.term.Began, o.Term.Node = 3, "" }, refuse},
	} {
		c := claimant{epoch: 5, term: owner.Term{Began: 1, Node: "n", Since: time.Unix(2, 0)}, address: "a", sole: true}
		o := record{Epoch: tt.epoch, Term: owner.Term{Began: 1, Node: "n", Since: time.Unix(1, 0)}, Members: []owner.Member{{Address: "a"}}}
		tt.change(&c, &o)
		got := c.judge(o)
		if got.refusal != "" {
			got.refusal = refuse.refusal
		}
		if got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}
