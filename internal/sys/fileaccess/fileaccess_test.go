package fileaccess

import (
	"io/fs"
	"testing"
)

func TestMode(t *testing.T) {
	for name, tt := range map[string]struct {
		Facts
		want fs.FileMode
	}{
		"nothing is known":               {Facts{}, 0o600},
		"only the group is known":        {Facts{Group: true}, 0o640},
		"public original":                {Facts{Original: 0o666}, 0o644},
		"private original":               {Facts{Original: 0o600}, 0o600},
		"read-only original":             {Facts{Original: 0o440}, 0o640},
		"a replaced file keeps its mode": {Facts{Existing: 0o660}, 0o660},
		"replaced file and original":     {Facts{Existing: 0o664, Original: 0o660}, 0o660},
		"configured default":             {Facts{Configured: 0o644, Existing: 0o600, Original: 0o600}, 0o644},
		"configured group":               {Facts{Group: true, Original: 0o600}, 0o640},
	} {
		if got := tt.Mode(); got != tt.want {
			t.Errorf("%s: got %o, want %o", name, got, tt.want)
		}
	}
}
