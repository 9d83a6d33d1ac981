package settings

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/config"
)

func TestOnlyADeliberateFlagSupersedesARemovedNode(t *testing.T) {
	original, other := []string{"s3://b/pre"}, []string{"s3://b/prr"}
	for _, c := range []struct {
		name, primary string
		member        Declaration
		// The inherited destinations while the member has its flag, and after it has dropped it.
		with, without []string
	}{
		{"a new follower's mistake", "heir", Declaration{Since: 3, URLs: other}, original, original},
		{"the primary's flag", "member", Declaration{Since: 3, URLs: other}, other, nil},
		{"the same destinations", "heir", Declaration{Since: 3, URLs: original}, original, nil},
		{"an older flag", "heir", Declaration{Since: 1, URLs: other}, other, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Unix(1, 0)
			all := Declarations{}.with("removed", Declaration{Since: 2, URLs: original}, now).with("member", c.member, now).
				supersede(c.primary, func(id string) bool { return id != "removed" }, now)
			if got := all.resolve(config.Config{}).URLs; !slices.Equal(got, c.with) {
				t.Errorf("with the member's flag, a node inherits %q, want %q", got, c.with)
			}
			if got := all.declare("member", config.Config{}, false, now).resolve(config.Config{}).URLs; !slices.Equal(got, c.without) {
				t.Errorf("without the member's flag, a node inherits %q, want %q", got, c.without)
			}
		})
	}
}
