package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestStatusHidesRoleOfDeadNode(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	var plain palette
	err := writeStatus(&out, plain, api.Status{Nodes: []api.Node{{Name: "n2", Role: api.RoleFenced}}})
	if text := out.String(); err != nil || strings.Contains(text, "fenced") {
		t.Errorf("%v\n%s", err, text)
	}
}

// An unknown lag is not printed as zero, and an unknown archive state comes with its reason.
func TestStatusShowsUnknown(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	var plain palette
	err := writeStatus(&out, plain, api.Status{
		Databases: []api.Database{{Name: "app", State: api.StateFenced, LagUnknown: true}},
		Archive:   api.Archive{URL: "file:///a", State: api.ArchiveUnknown, Reason: "no recent report"},
	})
	if text := out.String(); err != nil || strings.Contains(text, "0.0 ms") ||
		!strings.Contains(text, "archive file:///a: unknown\nno recent report\n") {
		t.Errorf("%v\n%s", err, text)
	}
}
