// Package fastjson decodes and encodes the most common Hrana messages without reflection. With encoding/json,
// a single-row query spends more time on JSON than in SQLite.
//
// Package hrana remains the definition of the format. Whenever this package meets anything unusual, such as
// an unknown field, invalid UTF-8 or a syntax error, it falls back to hrana or encoding/json. The results and
// error messages are therefore the same.
package fastjson
