package archiving

import (
	"testing"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/walstream"
)

func TestStopMayOmitOnlyASchemaRenewal(t *testing.T) {
	at := func(txid walstream.TXID) walstream.Position {
		return walstream.Position{Epoch: 2, TXID: txid, Checksum: walstream.Checksum(txid)}
	}
	renewal := &walstream.Header{Pre: at(5), Post: at(6)}
	for _, tt := range []struct {
		archived, last walstream.TXID
		renewal        *walstream.Header
		want           bool
	}{{5, 6, renewal, true}, {6, 6, renewal, true}, {4, 6, renewal, false}, {5, 7, renewal, false}, {5, 6, nil, false}} {
		status := []archiver.Status{{TXID: tt.archived, Checksum: at(tt.archived).Checksum}}
		if got := recordedAsArchived(status, at(tt.last), tt.renewal); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
