package dbfile

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestStampProvesALostWALOnlyForTheSameFileAndLog(t *testing.T) {
	for name, c := range map[string]struct {
		before, after func(*loggedWAL)
		removed, lost bool
	}{
		"WAL stays":       {},
		"WAL removed":     {removed: true, lost: true},
		"checkpointed":    {removed: true, before: func(w *loggedWAL) { w.exec("PRAGMA wal_checkpoint") }},
		"main written":    {removed: true, after: func(w *loggedWAL) { w.damage(w.File.Main(), 2*4096+1000) }},
		"log has changed": {removed: true, after: func(w *loggedWAL) { w.last.Post.TXID++ }},
	} {
		t.Run(name, func(t *testing.T) {
			w, stamps := newLoggedWAL(t), stopStamps(t.TempDir())
			if c.before != nil {
				c.before(w)
			}
			testenv.Must(t, stamps.recordRemaining(w.File, w.last.Post))
			if c.after != nil {
				c.after(w)
			}
			testenv.Must(t, w.Close(t.Context()))
			if c.removed {
				testenv.Must(t, os.Remove(w.Path+"-wal"))
			}
			testenv.Must(t, w.Open(t.Context(), false))
			if got := stamps.lostWAL(w.File, w.last.Post); got != c.lost {
				t.Errorf("lostWAL() = %t, want %t", got, c.lost)
			}
		})
	}
}

func TestStampReplacesTheLastOneEvenOnAFullDisk(t *testing.T) {
	w, dir := newLoggedWAL(t), testenv.Tmpfs(t, t.TempDir(), 1<<16)
	_ = os.WriteFile(dir+"/filler", make([]byte, 1<<17), 0o600)
	stamps := stopStamps(dir)
	for range 2 {
		w.last.Post.TXID++
		testenv.Must(t, stamps.recordRemaining(w.File, w.last.Post))
	}
	if got := stamps.remaining(); len(got) != 1 {
		t.Errorf("the stamps are %q, want one", got)
	}
}
