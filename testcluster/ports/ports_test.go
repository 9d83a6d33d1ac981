package ports

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// A reserved port is not allocated again, in this process or another, even though nothing listens on it
// yet.
func TestReservedForOneProcess(t *testing.T) {
	const taken = "LSNODE_TEST_TAKEN_PORT"
	if text := os.Getenv(taken); text != "" { // running as the child process
		var port int
		if _, err := fmt.Sscan(text, &port); err != nil {
			t.Fatal(err)
		}
		theirs, err := reserve(port)
		_, othersErr := Free(1)
		fmt.Println("given:", theirs, err, othersErr)
		return
	}
	given, err := Free(1)
	if err != nil {
		t.Fatal(err)
	}
	port := given[0]
	if again, err := reserve(port); again || err != nil {
		t.Fatalf("port %d was given twice: %v", port, err)
	}
	other := exec.Command(os.Args[0], "-test.run=^TestReservedForOneProcess$")
	other.Env = append(os.Environ(), fmt.Sprintf("%s=%d", taken, port))
	out, err := other.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "given: false <nil> <nil>") {
		t.Fatalf("another process asked for port %d and for any: %v\n%s", port, err, out)
	}
}
