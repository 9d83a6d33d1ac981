package termtext

import "testing"

func TestLineKeepsOrdinaryText(t *testing.T) {
	for name, text := range map[string]string{
		"ideographic space": "山田\u3000太郎",
		"non-joiner":        "علی\u200cرضا",
		"no-break spaces":   "12\u202f000\u00a0€",
		"joined emoji":      "👩\u200d💻",
		"flag with tags":    "🏴\U000e0067\U000e0062\U000e0073\U000e0063\U000e0074\U000e007f",
		"soft hyphen":       "Donau\u00addampfer",
		"zero-width space":  "ภาษา\u200bไทย",
		"private use":       "\uf8ff",
		"unassigned":        "\U0001faff",
	} {
		if got := Line(text); got != text {
			t.Errorf("%s: Line(%+q) = %+q, want it unchanged", name, text, got)
		}
	}
}

func TestLineReplacesControlCharacters(t *testing.T) {
	for text, want := range map[string]string{
		"a\tb": "a b", "a\r\nb": "a??b", "\x1b[2J": "?[2J", "\x00\x7f": "??", "\u009b2J": "?2J", "\x9b2J": "\ufffd2J",
		"\u202eabc\u202c": "?abc?", "\u2067\u2069\u200f": "???", "\u2028\u2029": "??",
	} {
		if got := Line(text); got != want {
			t.Errorf("Line(%+q) = %+q, want %+q", text, got, want)
		}
	}
}
