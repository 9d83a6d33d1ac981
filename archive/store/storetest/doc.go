// Package storetest provides a conformance suite for implementations of store.Store.
//
//	func TestConformance(t *testing.T) {
//		storetest.Run(t, func(t *testing.T) (first, second store.Store) { … }, storetest.Options{})
//	}
//
// It tests only the store.Store contract. Failure modes specific to one implementation belong in that
// implementation's tests.
package storetest
