// Package archivetest builds test archives from short scripts, and knows the expected database content after
// every transaction:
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
// In this script, epoch 1 starts with a snapshot at transaction 1. The "raw" line adds two segment files, with
// transactions 2 to 5 and 6 to 9. The "30s" line adds a merged segment at the 30-second compaction level. Epoch
// 3 then continues from transaction 7 of epoch 1.
//
// The package writes real segments with the LTX reference encoder, and the same manifests and metadata as an
// archiver. Transactions change random pages and grow or shrink the database, deterministically for a given
// seed. In every epoch, transaction n is committed n seconds after [Origin].
package archivetest
