package daemon

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMain(m *testing.M) {
	Guard()
	testenv.Parallel(4) // the tests mostly wait for elections and for the archive
	os.Exit(m.Run())
}
