// Package ltxfile reads and writes LTX files, which hold the archive's snapshots and segments (the pages
// changed by a range of transactions). Litestream uses the same format. Each page is stored in a frame:
//
//	header 100 │ frame, frame, … │ end mark 6 │ index │ index length 8 │ trailer 16
//	frame:   page number 4, flags 2, length 4, LZ4 block
//	index:   (page number, offset, length)…, 0, all as varints
//	trailer: database checksum 8, file checksum 8
//
// Sizes are in bytes. The file checksum is the CRC-64/ISO of everything before it, with the pages uncompressed.
// Files from before LTX 0.5.1 have an LZ4 frame in place of the length and block. Source:
// github.com/superfly/ltx v0.5.3, encoder.go and decoder.go.
//
// There are two ways to read a file, and both perform the same checks:
//
//	sequential  Reader: Next … io.EOF, for merges
//	chunked     ParseHeader, FindEnd, ReadIndex ─▶ Chunks ─▶ Frames … ─▶ Index.Verify
//
// Chunked reading starts with the index at the end of the file. Chunks of frames can then be read concurrently
// and in any order. Because a CRC is linear, the file checksum can be combined from the checksums of the
// chunks.
//
// Invariants:
//   - A successful read means that every byte was read, that the frames match the index without gaps, and that
//     the checksum is correct. The data must not be trusted before then.
//   - No input causes a panic. A frame's recorded length cannot make a reader allocate more than a valid frame
//     needs.
//
// The package knows nothing about stores, keys or restore plans.
package ltxfile
