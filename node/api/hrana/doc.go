// Package hrana defines the JSON messages of Hrana, libSQL's HTTP protocol, in versions 2 and 3. They are used
// by clients, the node, its SQL worker and "lsnode sql". The package only encodes and decodes; it performs no
// I/O.
//
// Integers are sent as strings, because JavaScript numbers are exact only up to 2^53. A stream is a client's
// sequence of requests on one logical connection. While the stream is open, each response carries a [Baton],
// which the client sends with its next request.
package hrana
