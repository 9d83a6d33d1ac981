package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOrdersFileNeedsEveryRowInSequence(t *testing.T) {
	path := filepath.Join(t.TempDir(), "output")
	for text, valid := range map[string]bool{
		"orders\norder-0000001,a\n[\"order-0000002\",\"order-0000003\"]": true,
		"order-0000001 order-0000002":                                    false,
		"order-0000001 order-0000003 order-0000002":                      false,
		"order-0000001 order-0000002 order-0000002 order-0000003":        false,
		"order-0000001 order-0000002 order-0000003 order-0000004":        false,
		"order-0000001 order-0000002 order-000":                          false,
		"":                                                               false,
	} {
		testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
		if err := checkOrdersFile(path, 3); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid: %t", text, err, valid)
		}
	}
}

func TestWebhookRejectsExcludedColumnAndEarlyEnd(t *testing.T) {
	const complete = `{"event":"complete"}`
	for body, valid := range map[string]bool{
		`["order-0000001",` + complete + `]`:                      true,
		`["order-0000001","` + notePhrase + `",` + complete + `]`: false,
		complete: false,
	} {
		w := &orderWebhook{rows: 1, excludeNote: true}
		if ended, err := w.check([]byte(body)); (ended && err == nil) != valid {
			t.Errorf("%s: got %t, %v, want valid: %t", body, ended, err, valid)
		}
	}
}
