// Package debezium writes rows that have changed as JSON in the envelope of Debezium, which other
// programs read.
//
// The same change is the same bytes whoever writes it: nothing in it is of a node or of the moment.
package debezium
