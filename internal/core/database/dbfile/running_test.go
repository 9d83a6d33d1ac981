package dbfile

import "testing"

func TestRunningCaptureNamesItsFileUntilItIsWithdrawn(t *testing.T) {
	w := newLoggedWAL(t)
	id := w.File.Identity()
	var r RunningCapture
	check := func(when string, want bool) {
		t.Helper()
		if got := r.Running(); got != want {
			t.Errorf("%s: Running() = %t, want %t", when, got, want)
		}
		if got := r.ReadsFile(id.Device, id.Inode); got != want {
			t.Errorf("%s: ReadsFile() = %t, want %t", when, got, want)
		}
		if r.ReadsFile(id.Device+1, id.Inode) || r.ReadsFile(id.Device, id.Inode+1) {
			t.Errorf("%s: ReadsFile() accepts another file", when)
		}
	}
	check("at first", false)
	r.set(w.attachCapture(), w.File)
	check("published", true)
	r.set(nil, w.File)
	check("withdrawn", false)
}
