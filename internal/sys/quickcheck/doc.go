// Package quickcheck runs SQLite's PRAGMA quick_check on a database whose application has its own collations, functions
// and SQLite version.
//
// Only the findings of the b-tree walk count, because they depend on none of those. They include an index whose number of
// entries differs from its table's, unless it is one of libSQL's vector indexes. The package ignores violated constraints,
// the order of keys and the content of indexes and virtual tables. It also ignores unused pages, which only waste space.
package quickcheck
