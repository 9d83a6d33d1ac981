// Package web serves the status page at / of a node's HTTP address. It gives an operator an overview of the
// cluster from any node.
//
// The page consists of a few embedded files, with no build step and no external resources, so it works on a
// host without internet access. It polls /v1/overview and /v1/history and follows /v1/events. Its
// Content-Security-Policy restricts loads and connections to its own origin and forbids inline scripts. The
// script inserts all data from a node as text, never as markup.
//
// A switchover needs a token, and so does reading if the node has read tokens. The page holds the token in
// memory only and sends it in a header. It therefore reads events with fetch, because EventSource cannot
// set headers.
package web
