package changelog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// A change log is found again even if its path contains characters that are special in patterns.
func TestPatternInPath(t *testing.T) {
	l := &store{dir: filepath.Join(t.TempDir(), "data[1]")}
	testenv.Must(t, os.Mkdir(l.dir, 0o700))
	testenv.Must(t, l.rotate(walstream.Position{}, ""))
	testenv.Must(t, l.close())
	again, err := openStore(l.dir)
	testenv.Must(t, err)
	testenv.Must(t, again.close())
}
