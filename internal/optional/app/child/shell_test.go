package child

import (
	"syscall"
	"testing"
)

func TestOnlyAPlainServiceChangesTheProgramsConditions(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o027))
	t.Setenv("STATE_DIRECTORY", "/var/lib/lsnode")
	t.Setenv("RUNTIME_DIRECTORY", "/run/app:/run/lsnode:/run/lsnode-app")
	t.Setenv("CONFIGURATION_DIRECTORY", "/etc/app")
	for plain, want := range map[string]string{
		"":  "0027 /var/lib/lsnode /run/app:/run/lsnode:/run/lsnode-app /etc/app\n",
		"1": "0022 unset /run/app:/run/lsnode-app /etc/app\n",
	} {
		t.Setenv("LSNODE_PLAIN_SERVICE", plain)
		b := newFixture(t, 0, "echo $(umask) ${STATE_DIRECTORY-unset} $RUNTIME_DIRECTORY $CONFIGURATION_DIRECTORY > $notes")
		b.c.Want(Goal{Runs: true})
		_ = b.wait() // reports the exit
		if got := b.notes(); got != want {
			t.Errorf("LSNODE_PLAIN_SERVICE=%s: the program sees %q, want %q", plain, got, want)
		}
	}
}
