package txlog

import "github.com/lsnode/lsnode/walstream"

// Stood is the former name of [Log.FindChecksum].
//
// Deprecated: Use [Log.FindChecksum].
func (l *Log) Stood(db string, sum walstream.Checksum) (walstream.Position, error) {
	return l.FindChecksum(db, sum)
}
