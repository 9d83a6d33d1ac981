package stray

import (
	"testing"
	"time"
)

func TestCrashEndsALongTerm(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a signup at the crash": func(_ *testing.T, n *testNode) {
			n.term.Store(&term{Began: time.Now().Add(-3 * Window), epoch: 1})
			n.poll()
			n.signUp()
			n.start(true)
			n.want(stranded, stranded)
		},
	})
}
