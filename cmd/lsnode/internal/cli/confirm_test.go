package cli

import (
	"context"
	"io"
	"testing"
)

func TestInterruptEndsAPrompt(t *testing.T) {
	silent, keyboard := io.Pipe()
	defer keyboard.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	if err := (&app{ctx: ctx, in: silent, err: io.Discard}).confirm("Continue?"); err == nil {
		t.Error("an interrupted prompt counts as confirmed")
	}
}
