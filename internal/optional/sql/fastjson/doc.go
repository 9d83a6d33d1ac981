// Package fastjson decodes and encodes the most common messages of Hrana (libSQL's protocol for SQL over HTTP)
// without reflection. With encoding/json, a single-row query spends more time on JSON than in SQLite.
//
// Package hrana remains the definition of the format. Decoding and encoding fall back to hrana or encoding/json
// for anything unusual, such as an unknown field, invalid UTF-8 or a syntax error. The results and error
// messages are therefore the same.
package fastjson
