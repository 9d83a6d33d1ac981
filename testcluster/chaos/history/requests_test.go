package history

import (
	"strings"
	"testing"
)

func TestCheckRequests(t *testing.T) {
	for want, change := range map[string]func(*History){
		"": func(h *History) { // a timeout on a busy machine
			h.Run.Crowded, h.Requests[1].Until, h.Calms[0].Until = true, 6e9, 7e9
		},
		"missing from a replica": func(h *History) { h.TenantCopies[3].IDs = nil },
		"more than once":         func(h *History) { h.TenantCopies[0].IDs = []int64{1, 2, 2} },
		"responded with 503":     func(h *History) { h.Requests[1].Status = 503 },
		"next read missed":       func(h *History) { h.Requests[0].Unseen = "n2" },
		"all nodes were fine":    func(h *History) { h.Run.Crowded, h.Calms[0].Until = true, 40 },
		"was ever confirmed":     func(h *History) { h.Requests[1].Kind = "GET /write" },
	} {
		h := &History{
			Run: Run{Nodes: []string{"n1", "n2"}}, Healed: []Healed{{}}, Calms: []Calm{{From: 5, Until: 35}},
			Requests: []Request{
				{ID: 1, Kind: "POST /write", Tenants: []string{"a", "b"}, From: 10, Until: 20, Status: 200},
				// An aborted response promises nothing, and this one ends after the calm period.
				{ID: 2, Kind: "POST /write", Tenants: []string{"a"}, From: 30, Until: 40, Status: 200, Error: "unexpected EOF"},
			},
			TenantCopies: []TenantCopy{{"n1", "a", []int64{1, 2}}, {"n2", "a", []int64{1}}, {"n1", "b", []int64{1}}, {"n2", "b", []int64{1}}},
		}
		change(h)
		if got := Check(h); want == "" && len(got) > 0 || want != "" && (len(got) != 1 || !strings.Contains(got[0], want)) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
