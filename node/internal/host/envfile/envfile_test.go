package envfile

import (
	"slices"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	got, err := Parse("\ufeff# comment\r\n\r\nexport A=1\r\n B = two words # note\nC='$x \\n' # note\nD=\"a\\\"b\\nc\nd\"\nE=\nF=a#b\nG= # note\nH=")
	want := []string{"A=1", "B=two words", `C=$x \n`, "D=a\"b\nc\nd", "E=", "F=a#b", "G=", "H="}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, line := range []string{"secret", "1A=secret", "A='secret", `A="secret\`, `A="secret" x`, "A=secret\x00"} {
		_, err := Parse("OK=1\n" + line)
		if err == nil || !strings.HasPrefix(err.Error(), "line 2:") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", line, err)
		}
	}
}
