// Package layout defines the keys, manifests and object metadata of an archive. It reads no clock and, except
// for [Folder.List], does no I/O.
//
//	cluster.json                                       the owning cluster
//	lsnode-retention.json                              the retention in force
//	lsnode-tasks.json.gz                               the commands that "lsnode once" has run
//	DATABASE/EPOCH16/epoch.json                        the epoch's manifest; see Epoch
//	DATABASE/EPOCH16/0000/MIN16-MAX16.ltx              raw segments (in a directory: ltx/0/)
//	DATABASE/EPOCH16/0001/… 0003/…                     compacted: 30 s, 5 min, 1 h
//	DATABASE/EPOCH16/0009/0000000000000001-TXID16.ltx  snapshots
//	DATABASE/mark-SEQ8-KIND-EPOCH16-TXID16             unregistration, deletion and reuse; see Mark
//	DATABASE/abandoned-EPOCH16, accepted-EPOCH16       the hold on abandoned commits, and its end; see Abandonment
//
// In object stores and in directories, an epoch's folder has the layout of a Litestream v0.5 backup. Litestream
// can therefore restore from an unencrypted folder that holds a snapshot. Sources: Litestream's
// replica_client.go and litestream.go, and LTX's ltx.go.
package layout
