package sqlscript

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestTextWithManyLinesHasAShortLiteral(t *testing.T) {
	const lines = 10_000
	want := `replace(replace('` + strings.Repeat(`it''s\r\n`, lines) + `', '\n', char(10)), '\r', char(13))`
	if got := Literal(strings.Repeat("it's\r\n", lines)); got != want {
		t.Errorf("Literal() = %.60s… with %d bytes, want %.60s… with %d", got, len(got), want, len(want))
	}
}

func TestShellParsesTextExactly(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	r := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	pieces := []string{"\n", `\`, "n", "/", "\r", `\n`, `\/`, "'", "\x00", `\u0000`, "u001B", "\x1b", "\t", "\u202e", "山\u3000", "😀",
		"\x01", "\x02", "\x03", "\x7f", "\u0085", "\u2028"}
	for _, encoding := range []string{"UTF-8", "UTF-16le"} {
		script := "PRAGMA encoding='" + encoding + "';\n"
		for range 300 {
			var text string
			alphabet := pieces[:1+r.IntN(len(pieces))]
			for range r.IntN(200) {
				text += alphabet[r.IntN(len(alphabet))]
			}
			literal := Literal(text)
			if !SafeToPrint(literal) || strings.Contains(literal, "\n") {
				t.Fatalf("Literal(%q) = %q, want no control character", text, literal)
			}
			want := "''"
			for _, c := range text {
				want += fmt.Sprintf("||char(%d)", c)
			}
			script += fmt.Sprintf("SELECT '%X' WHERE %s IS NOT %s;\n", text, literal, want)
		}
		cmd := exec.Command("sqlite3", "-bail")
		cmd.Stdin = strings.NewReader(script)
		if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
			t.Errorf("in %s, sqlite3 alters these texts (error %v):\n%s", encoding, err, out)
		}
	}
}
