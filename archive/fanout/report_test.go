package fanout

import (
	"context"
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/walstream"
)

// cluster stands in for the replicated state. It maps each database name to its encoded archive progress.
type cluster map[string]json.RawMessage

func (c cluster) reports(urls ...string) *Reports {
	return NewReports(urls, func(db string) json.RawMessage { return c[db] }, func(_ context.Context, db string, raw json.RawMessage) error {
		time.Sleep(time.Second) // let concurrent updates overlap
		c[db] = raw
		return nil
	})
}

func upTo(txid walstream.TXID) archiver.Report {
	return archiver.Report{Epoch: 1, TXID: txid, Deletes: []archiver.Range{{Epoch: 1, Max: txid}}}
}

// want checks the recorded TXID of each destination. 0 means no report.
func (c cluster) want(t *testing.T, what string, urls []string, want ...walstream.TXID) {
	t.Helper()
	for i := range urls {
		reports := c.reports(urls...)
		r, err := reports.Decode(reports.load("app"), i)
		if err != nil || r.TXID != want[i] {
			t.Errorf("%s: of place %s is known %+v, %v; want up to %d", what, urls[i], r, err, want[i])
		}
	}
}

// Each archive destination keeps its own progress report when destinations are added, removed or reordered
// across restarts. Earlier lsnode versions support only one destination, and they can still read the first
// destination's report.
func TestReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		released, err := upTo(7).Encode()
		if err != nil {
			t.Fatal(err)
		}
		c := cluster{"app": released}
		c.want(t, "told by an earlier version", []string{"a", "b"}, 7, 0)

		both := c.reports("a", "b")
		done := make(chan error)
		for place, r := range []archiver.Report{upTo(9), upTo(4)} { // concurrent updates must not overwrite each other
			go func() { done <- both.Publish(t.Context(), "app", place, r) }()
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		c.want(t, "told by both", []string{"a", "b"}, 9, 4)
		c.want(t, "the other way round", []string{"b", "a"}, 4, 9)
		c.want(t, "another one before them", []string{"x", "b"}, 0, 4)
		c.want(t, "the second one alone", []string{"b"}, 4)
		if r, err := archiver.ParseReport(c["app"]); err != nil || !reflect.DeepEqual(r, upTo(9)) {
			t.Errorf("an earlier version reads %+v, %v", r, err)
		}
		if text := string(c["app"]); !strings.Contains(text, `"v":1`) || strings.Contains(text, "null") {
			t.Errorf("it is written as %s", text)
		}

		if err := c.reports("b").Publish(t.Context(), "app", 0, upTo(12)); err != nil {
			t.Error(err)
		}
		c.want(t, "the first one is taken away", []string{"b", "a"}, 12, 0)
		c.want(t, "one place that is named in another way", []string{"also b"}, 12)
	})
}
