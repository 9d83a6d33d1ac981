package sql

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/iotest"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestLateConfirmationIsNotABrokenConnection(t *testing.T) {
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for waiting, want := range map[context.Context]error{expired: context.DeadlineExceeded, t.Context(): errBroken} {
		out, err := readOutcome(&http.Response{
			StatusCode: http.StatusOK,
			Header:     http.Header{headerLength: {"0"}, headerCommitted: {"true"}},
			Body:       io.NopCloser(iotest.ErrReader(context.Canceled)),
		})
		testenv.Must(t, err)
		if err := out.confirm(waiting); !errors.Is(err, want) {
			t.Errorf("confirm() = %v, want %v", err, want)
		}
	}
}
