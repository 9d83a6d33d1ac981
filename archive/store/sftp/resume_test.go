package sftp_test

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startCounter is a body that counts the reads of its first byte.
type startCounter struct {
	store.Body
	starts int
}

func (b *startCounter) ReadAt(p []byte, off int64) (int, error) {
	if off == 0 {
		b.starts++
	}
	return b.Body.ReadAt(p, off)
}

func TestInterruptedUploadResumesAtItsLastSync(t *testing.T) {
	testenv.Extended(t, "uploads 70 MB")
	server, root := serve(t, "internal-sftp"), t.TempDir()
	o := withAttempts(options(server, root), 1) // so that the outage outlasts the attempts
	o.MaxBackoff = time.Second
	s, want := open(t, o), content(67<<20)
	body := &startCounter{Body: &hookedBody{Reader: bytes.NewReader(want), at: 65 << 20, hook: server.Kill}}
	if err := s.Put(t.Context(), "a/b", body, nil); err != nil {
		t.Fatal(err)
	}
	if got, _ := readAll(t, s, "a/b"); !bytes.Equal(got, want) || body.starts != 1 || server.Accepted() != 2 {
		t.Errorf("%d bytes after %d starts and %d connections", len(got), body.starts, server.Accepted())
	}
	if got := listFiles(t, root); got != "a/b" {
		t.Errorf("files %s", got)
	}
}

func TestSilentServerIsLeftBeforeTheTimeout(t *testing.T) {
	testenv.Extended(t, "waits for a keepalive request to expire")
	t.Parallel()
	server := serve(t, "internal-sftp")
	o := options(server, t.TempDir())
	o.Timeout = 24 * time.Second
	s := open(t, o)
	if err := s.Put(t.Context(), "a", store.Bytes([]byte("x")), nil); err != nil {
		t.Fatal(err)
	}
	server.Freeze()
	ctx, cancel := context.WithTimeout(t.Context(), o.Timeout-time.Second)
	defer cancel()
	if _, err := s.Stat(ctx, "a"); err != nil {
		t.Error(err)
	}
}
