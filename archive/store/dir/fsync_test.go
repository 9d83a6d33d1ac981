package dir_test

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
)

func TestChangesAreFsynced(t *testing.T) {
	const temp = "~lsnode/tmp/#T#-#"
	ctx, meta := t.Context(), store.Meta{"sum": "1"}
	for name, c := range map[string]struct {
		do   func(s store.Store, version string) error
		want []string
	}{
		"put": {func(s store.Store, _ string) error { return s.Put(ctx, "a/b/new", store.Bytes([]byte("new")), meta) },
			[]string{temp, temp, "a [b old old~meta]", "a/b [new~meta]", "a/b [new new~meta]"}},
		"replace": {func(s store.Store, v string) error {
			_, err := s.Replace(ctx, "a/old", v, []byte("new"), nil)
			return err
		},
			[]string{temp, "a [old]", "a [old]"}},
		"delete": {func(s store.Store, _ string) error { return s.Delete(ctx, "a/old") }, []string{". [~lsnode]"}},
	} {
		t.Run(name, func(t *testing.T) {
			durabletest.CheckFsyncs(t, func(root string) func() error {
				s, err := dir.New(root, nil)
				if err != nil {
					t.Fatal(err)
				}
				version, err := s.Replace(ctx, "a/old", "", []byte("old"), meta)
				if err != nil {
					t.Fatal(err)
				}
				return func() error { return c.do(s, version) }
			}, c.want...)
		})
	}
}
