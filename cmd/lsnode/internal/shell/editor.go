package shell

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/term"
)

const (
	ctrlC      = 0x03
	escape     = 0x1b
	pasteStart = "\x1b[200~"
	pasteEnd   = "\x1b[201~"
	// editingKeys are the control characters with which the user edits a line in [term.Terminal], such as
	// Backspace and Ctrl-A.
	editingKeys = "\x01\x02\x04\x05\x06\x08\x0b\x0c\x0e\x10\x14\x15\x17\x7f"
)

// Unicode noncharacters that stand in for input that [term.Terminal] would silently drop.
const (
	// markInvalid stands in for input that the shell refuses to run, such as invalid UTF-8, an unsupported
	// escape sequence or an unsupported control character.
	markInvalid = '\uffff'
	// markReplacement stands in for a U+FFFD that the user really typed. The line editor would take that
	// character for a decoding error and drop it.
	markReplacement = '\ufffe'
)

var (
	errInterrupted = errors.New("interrupted")
	errInvalidLine = errors.New("the input has a control character or is not valid UTF-8, and was not run; " +
		"check the terminal's encoding, or run it from a file")
)

// editor reads lines from a terminal in raw mode, with editing and history.
//
// [term.Terminal] drops tabs and truncates long lines unless the text is pasted. The editor therefore disguises
// typed text as pasted text.
type editor struct {
	terminal *term.Terminal
	keys     *bufio.Reader
	// interrupt, if set, is called when the user presses Ctrl-C. The key is then not passed to the line
	// editor.
	interrupt atomic.Pointer[func()]

	translated  bytes.Buffer // input that is ready for term.Terminal but that it has not read yet
	afterCR     bool         // the previous key was a carriage return
	interrupted bool         // Ctrl-C ended the current line
}

// newEditor returns an editor whose input ends when ctx is canceled.
func newEditor(ctx context.Context, in io.Reader, out io.Writer) *editor {
	e := new(editor)
	typed, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.Close() })
	go e.watch(in, w)
	e.keys = bufio.NewReader(typed)
	e.terminal = term.NewTerminal(struct {
		io.Reader
		io.Writer
		// Echo a tab as a space, because term.Terminal counts it as one column.
	}{e, &replacingWriter{out, "\t", " "}}, "")
	return e
}

// watch copies the user's keystrokes to w. It continues reading while a statement runs, so that it can detect
// Ctrl-C, which in raw mode is a byte, not a signal.
func (e *editor) watch(in io.Reader, w *io.PipeWriter) {
	chunks := make(chan []byte, 256) // buffers input that is typed while a statement runs
	var readErr error
	go func() {
		for chunk := range chunks {
			_, _ = w.Write(chunk) // fails only after the shell has ended
		}
		w.CloseWithError(readErr)
	}()
	defer close(chunks)
	for readErr == nil {
		chunk := make([]byte, 4096)
		var n int
		n, readErr = in.Read(chunk)
		if interrupt := e.interrupt.Load(); interrupt != nil && bytes.IndexByte(chunk[:n], ctrlC) >= 0 {
			(*interrupt)()
		} else if n > 0 {
			chunks <- chunk[:n]
		}
	}
}

// readLine returns the next line, or errInterrupted if the user presses Ctrl-C. If the line has invalid UTF-8
// or an unsupported control character, readLine returns both the line and errInvalidLine.
func (e *editor) readLine(prompt string) (string, error) {
	e.terminal.SetPrompt(prompt)
	line, err := e.terminal.ReadLine()
	switch {
	case err != nil && !errors.Is(err, term.ErrPasteIndicator):
		return "", err
	case e.interrupted:
		e.interrupted = false
		return "", errInterrupted
	case strings.ContainsRune(line, markInvalid):
		return line, errInvalidLine
	}
	return strings.ReplaceAll(line, string(markReplacement), "\ufffd"), nil
}

// Read feeds keyboard input to [term.Terminal]. It handles one keystroke at a time, so that keys meant for the
// next line are not processed early.
func (e *editor) Read(p []byte) (int, error) {
	for e.translated.Len() == 0 {
		if err := e.translateKey(); err != nil {
			return 0, err
		}
	}
	return e.translated.Read(p)
}

func (e *editor) translateKey() error {
	r, size, err := e.keys.ReadRune()
	if err != nil {
		return err
	}
	afterCR := e.afterCR
	e.afterCR = r == '\r'
	switch {
	case r == '\n' && afterCR:
	case r == '\r' || r == '\n':
		e.translated.WriteByte('\r')
	case r == escape:
		return e.translateSequence()
	case r == ctrlC:
		e.interrupted = true
		e.translated.WriteByte('\r')
	case strings.ContainsRune(editingKeys, r):
		e.translated.WriteRune(r)
	case r < ' ' && r != '\t', r == utf8.RuneError && size == 1, r == markReplacement:
		e.insert(markInvalid)
	case r == utf8.RuneError:
		e.insert(markReplacement)
	default:
		e.insert(r)
	}
	return nil
}

func (e *editor) insert(r rune) { e.translated.WriteString(pasteStart + string(r) + pasteEnd) }

// translateSequence handles the input after an escape character.
func (e *editor) translateSequence() error {
	next, err := e.keys.Peek(1)
	if err != nil {
		return err
	}
	sequence := []byte{escape}
	if next[0] == '[' || next[0] == 'O' {
		// After "ESC [" or "ESC O", read the parameters and the final byte, which is '@' or above.
		for len(sequence) < 3 || sequence[len(sequence)-1] < '@' && len(sequence) < 16 {
			c, err := e.keys.ReadByte()
			if err != nil {
				return err
			}
			sequence = append(sequence, c)
		}
		// Terminals send keys in two forms: the up arrow, for example, is ESC [ A or ESC O A. Convert to the
		// first form.
		sequence[1] = '['
	}
	switch last := sequence[len(sequence)-1]; {
	// Ignore the markers around pasted text. The terminal sends them if another program left bracketed-paste
	// mode on.
	case string(sequence) == pasteStart || string(sequence) == pasteEnd:
	case len(sequence) > 2 && (last == '~' || last >= 'A' && last <= 'Z'): // a cursor or function key
		e.translated.Write(sequence)
	default: // an unsupported escape sequence, such as a color code in pasted text
		e.insert(markInvalid)
	}
	return nil
}

// replacingWriter replaces a one-byte string in everything that it writes.
type replacingWriter struct {
	out      io.Writer
	from, to string
}

// Write implements [io.Writer].
func (w *replacingWriter) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if _, err := w.out.Write(bytes.ReplaceAll(p, []byte(w.from), []byte(w.to))); err != nil {
		return 0, err
	}
	return len(p), nil
}
