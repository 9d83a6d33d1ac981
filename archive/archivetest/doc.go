// Package archivetest builds test archives from short scripts, and knows the expected database content
// after every transaction:
//
//	w := archivetest.Build(t, st, "app", `
//		epoch 1
//		snapshot 1
//		raw 2-5 6-9
//		30s 2-9
//		epoch 3 parent 1 branch 7
//		raw 8-10
//	`)
//	w.At(3, 10) // the database that a restore must produce
//
// It writes real segments with the LTX reference encoder, and the same manifests and metadata as an
// archiver. Transactions change random pages and grow or shrink the database, deterministically for a given
// seed. In every epoch, transaction n is committed n seconds after [Origin].
package archivetest
