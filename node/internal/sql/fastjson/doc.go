// Package fastjson decodes and encodes the most common Hrana messages without reflection. With encoding/json,
// a point read spends more time on JSON than in SQLite.
//
// Package hrana remains the definition of the format. Whenever this package meets anything unusual, such as
// an unknown field, invalid UTF-8 or a syntax error, it passes the whole message to hrana. The results and
// error messages are therefore the same, which the tests check.
package fastjson
