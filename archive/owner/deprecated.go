package owner

import (
	"context"

	"github.com/lsnode/lsnode/archive/store"
)

// Keep is the former name of [ClaimForEpoch].
//
// Deprecated: Use [ClaimForEpoch].
func Keep(ctx context.Context, s store.Store, cluster string, began, epoch uint64, members []Member, expect Expect,
	keys ...[]byte) error {
	return ClaimForEpoch(ctx, s, cluster, began, epoch, members, expect, keys...)
}
