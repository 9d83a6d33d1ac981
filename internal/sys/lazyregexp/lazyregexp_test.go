package lazyregexp

import "testing"

func TestInvalidExpressionPanicsInTestsWithoutUse(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Error("New accepted an invalid expression")
		}
	}()
	New(`(`)
}
