package dir_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
)

// Exactly one of several concurrent Puts of the same file succeeds, even if locks do not exclude the
// writers. To defeat the locks, the test opens a second store on a subdirectory of the first, so the two
// use different lock files.
func TestCreateWithoutLock(t *testing.T) {
	root := t.TempDir()
	// Writing metadata delays Put between its existence check and the file's creation, which makes a race
	// likelier.
	meta := store.Meta{"k": "v"}
	outer, inner := open(t, root), open(t, filepath.Join(root, "a"))
	for round := range 30 {
		key := fmt.Sprint("k", round)
		var wg sync.WaitGroup
		errs := make([]error, 8)
		for i := range errs {
			wg.Go(func() {
				if i%2 == 0 {
					errs[i] = outer.Put(t.Context(), "a/"+key, store.Bytes(nil), meta)
				} else {
					errs[i] = inner.Put(t.Context(), key, store.Bytes(nil), meta)
				}
			})
		}
		wg.Wait()
		created := 0
		for _, err := range errs {
			if err == nil {
				created++
			} else if !errors.Is(err, store.ErrExists) {
				t.Error(err)
			}
		}
		if created != 1 {
			t.Fatalf("%s was created %d times", key, created)
		}
	}
}
