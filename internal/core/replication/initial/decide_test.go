package initial

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

// hostsOf returns one host per character, named n1, n2 and so on; n1 is the primary. A "-" is a host
// without a file, a "?" is one that does not respond, and a letter is one whose file has that letter as its
// checksum. A capital letter also means that the host cannot become primary.
func hostsOf(files string) (all []host) {
	for i, c := range files {
		name := "n" + string(rune('1'+i))
		h := host{id: name, name: name, self: i == 0, eligible: c < 'A' || c > 'Z'}
		switch c {
		case '?':
			h.err = errUnreachable
		case '-':
		default:
			h.Rows, h.File = true, &dbfile.InitialFile{Checksum: uint64(c | ' '), Size: int64(4096 * (i + 1)),
				Modified: time.Date(2026, 3, 1+i, 12, 0, 0, 0, time.UTC)}
		}
		all = append(all, h)
	}
	return all
}

func TestDecide(t *testing.T) {
	bootstrap, several := &dbfile.Comparison{Bootstrap: true, Hosts: 3}, &dbfile.Comparison{Several: true}
	for _, tt := range []struct {
		files        string
		recorded     *dbfile.Comparison
		chosen       int // 1-based number of the host whose file the operator chooses, or 0 for none
		source, wait string
	}{
		{files: "---", recorded: bootstrap},
		{files: "a--", recorded: bootstrap},
		{files: "aaa", recorded: bootstrap},
		{files: "--a", recorded: bootstrap, source: "n3"},
		{files: "-Aa", source: "n3"},
		{files: "a", recorded: bootstrap, wait: "1 of 3 hosts have joined"},
		{files: "--", recorded: bootstrap, wait: "2 of 3 hosts have joined"},
		{files: "aa?", recorded: bootstrap, wait: "node n3: it does not respond"},
		{files: "a-?", recorded: several, wait: "node n3: it does not respond"},
		// Only the first host is known to have a database file. The cluster is not being created, so the
		// primary would wait for unreachable hosts only if it knew of several files. It therefore ignores the
		// third host.
		{files: "a-?"},
		{files: "a-b", wait: "n3 has 12288 bytes, modified 2026-03-03 12:00:00 UTC (lsnode switchover --to n3); " +
			"n1 has 4096 bytes, modified 2026-03-01 12:00:00 UTC (lsnode switchover --to n1)"},
		{files: "aB", wait: "it cannot become primary"},
		{files: "ab?", chosen: 1},
		{files: "ab?", chosen: 2, source: "n2"},
		{files: "-ab", chosen: 1, wait: "different files"},
		{files: "-a?", recorded: bootstrap, chosen: 1, source: "n2"},
	} {
		hosts := hostsOf(tt.files)
		hosts[0].Pending = tt.recorded
		if tt.chosen > 0 {
			hosts[tt.chosen-1].Chosen = true
		}
		v := decide(hosts, merge(hosts))
		if v.source.ID != tt.source || (v.wait == "") != (tt.wait == "") || !strings.Contains(v.wait, tt.wait) {
			t.Errorf("%+v: got %+v", tt, v)
		}
	}
}

// Several hosts may already have a file for a new database, so the primary compares the files and picks one.
// Hosts record that this comparison is pending. After a failover, the new primary must resume the comparison,
// even if only another host has recorded it.
func TestMergeUsesOtherRecords(t *testing.T) {
	hosts := hostsOf("a-?")
	hosts[1].Pending = &dbfile.Comparison{Bootstrap: true, Hosts: 3}
	if got := merge(hosts); got == nil || *got != (dbfile.Comparison{Bootstrap: true}) {
		t.Errorf("got %+v", got)
	}
}
