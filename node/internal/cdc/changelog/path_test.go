package changelog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// A change log is found again even if its path contains characters that are special in patterns.
func TestPatternInPath(t *testing.T) {
	l := &store{dir: filepath.Join(t.TempDir(), "data[1]")}
	dbtest.Must(t, os.Mkdir(l.dir, 0o700))
	dbtest.Must(t, l.rotate(walstream.Position{}, ""))
	dbtest.Must(t, l.close())
	again, err := openStore(l.dir)
	dbtest.Must(t, err)
	dbtest.Must(t, again.close())
}
