package spool

import (
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/storetest"
)

func TestWrappersKeepCapabilities(t *testing.T) {
	storetest.Wrapper[*Store](t, func(s store.Store) *Store { return &Store{Store: s} })
}
