package engine

import (
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// The node retries a failed request unless it sent the request as primary. No other request may commit, even if the
// client still holds a writable connection from the node's term as primary.
func TestNoCommitAfterTermEnds(t *testing.T) {
	const insert = "INSERT INTO t(name) VALUES('late')"
	for name, test := range map[string]struct{ before, after []string }{
		"commit of an open write":     {[]string{"BEGIN IMMEDIATE", insert}, []string{"COMMIT"}},
		"release of a savepoint":      {[]string{"SAVEPOINT s", insert}, []string{"RELEASE s"}},
		"write in an open read":       {[]string{"BEGIN", "SELECT count(*) FROM t"}, []string{insert, "COMMIT"}},
		"write beside temporary data": {[]string{"CREATE TEMP TABLE scratch(x)"}, []string{"BEGIN", insert, "COMMIT"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			for _, sql := range test.before {
				c.run(sql)
			}
			c.task.Primary = false
			results, err := c.pipeline(executeAll(test.after...).Requests...)
			if c.commits != 0 {
				t.Fatalf("%d commits", c.commits)
			}
			if err != errNeedsPrimary {
				if err != nil {
					t.Fatal(err)
				}
				if last := results[len(results)-1].Error; last == nil || last.Code != hrana.TransactionLost {
					t.Errorf("the last statement reported %v", last)
				}
			}
			c.baton, c.task.Primary = "", true
			c.want("2", "BEGIN IMMEDIATE", "SELECT count(*) FROM t")
		})
	}
}
