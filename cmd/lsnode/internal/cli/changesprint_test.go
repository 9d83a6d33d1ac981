package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// writeLog records each write separately.
type writeLog []string

func (l *writeLog) Write(b []byte) (int, error) {
	*l = append(*l, string(b))
	return len(b), nil
}

func TestChangePrinterWritesBlocksOfWholeLines(t *testing.T) {
	t.Parallel()
	const count, line = 5000, `{"id":"lsb1-x-1","type":"change","data":{"after":{"a":"<b>"}}}` + "\n"
	var writes writeLog
	p := changePrinter{out: &writes, asJSON: true}
	for range count {
		testenv.Must(t, p.print(api.Change{ID: "lsb1-x-1", Type: "change", Data: []byte(`{"after":{"a":"<b>"}}`)}))
		testenv.Must(t, p.print(api.Change{ID: "lsb1-x-1"}))
	}
	testenv.Must(t, p.flush())
	if strings.Join(writes, "") != strings.Repeat(line, count) {
		t.Errorf("the output starts with %.200q", writes[0])
	}
	maySplitLine := func(s string) bool { return !strings.HasSuffix(s, "\n") || len(s) > 4096 }
	if len(writes) > count/50 || slices.ContainsFunc(writes, maySplitLine) {
		t.Errorf("got %d writes, want few that each end a line and are atomic in a pipe", len(writes))
	}
}

func TestChangePrinterWritesALongLineByItself(t *testing.T) {
	t.Parallel()
	var writes, want writeLog
	p := changePrinter{out: &writes}
	for _, line := range []string{strings.Repeat("a", 5000), "b", strings.Repeat("c", 5000), "d"} {
		testenv.Must(t, p.endLine(line))
		want = append(want, line+"\n")
	}
	testenv.Must(t, p.flush())
	if !slices.Equal(writes, want) {
		t.Errorf("got %.10q, want %.10q", writes, want)
	}
}
