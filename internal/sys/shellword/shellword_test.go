package shellword

import (
	"os/exec"
	"testing"
)

func TestShellReadsQuotedTextAsOneWord(t *testing.T) {
	for _, text := range []string{"", "a b", "it's", `"`, `\`, "$(echo x)", "`echo x`", "a;echo x", "a\n", "*", "~", "#", "a&b", "é\xff"} {
		t.Run(text, func(t *testing.T) {
			out, err := exec.Command("sh", "-c", "printf '[%s]' "+Quote(text)+" end").Output()
			if err != nil {
				t.Fatal(err)
			}
			if want := "[" + text + "][end]"; string(out) != want {
				t.Errorf("the shell read %q, want %q", out, want)
			}
		})
	}
}

func TestPlainWordIsNotQuoted(t *testing.T) {
	const word = "app=/srv/my-app/app_1.db"
	if got := Quote(word); got != word {
		t.Errorf("Quote(%q) = %q, want it unchanged", word, got)
	}
}

func TestOperandIsNeverReadAsAFlag(t *testing.T) {
	for _, c := range []struct{ operand, flags, want string }{
		{"app", "", "app"},
		{"a b", "--txid 2", "'a b' --txid 2"},
		{"-x", "", "-- -x"},
		{"--yes", "--txid 2", "--txid 2 -- --yes"},
	} {
		if got := Arguments(c.operand, c.flags); got != c.want {
			t.Errorf("Arguments(%q, %q) = %q, want %q", c.operand, c.flags, got, c.want)
		}
	}
}
