// Package filelayout defines the file layout shared by packages dir and sftp, so that each can read what the other
// has written.
//
//	DIR/a/b/c       object "a/b/c"; Put sets its modification time to the
//	                timestamp in the metadata, if any, as Litestream does
//	DIR/a/b/c~meta  its metadata as JSON; absent if there is none
//	DIR/~lsnode/…   temporary files and locks, specific to each store
//
// Internal names contain a "~", which is not valid in a key.
package filelayout
