package undo

import "testing"

func TestTextWithManyLinesHasAScriptOfItsSize(t *testing.T) {
	t.Parallel()
	const size = 240_000
	const csv = `replace(printf('%.20000c', 'x'), 'x', 'C:\new,abc' || char(13, 10))`
	h := newHistory(t, "CREATE TABLE t(id INTEGER PRIMARY KEY, v CHECK(v = "+csv+"))")
	h.commit("INSERT INTO t VALUES(1, " + csv + ")")
	o := h.mistake("DELETE FROM t", Options{})
	if script, err := h.undo(o); err != nil || len(script) < size || len(script) > size*3/2 {
		t.Errorf("the script has %d bytes (error %v), want a little more than %d", len(script), err, size)
	}
	h.undoCompletely(o)
}
