package cli

import (
	"io"

	"github.com/lsnode/lsnode/node/api"
)

// pipeBuf is the length of the longest write to a pipe that Linux never splits.
const pipeBuf = 4096

// changePrinter prints change events, one per line. It writes whole lines in blocks of at most pipeBuf bytes, and a
// longer line by itself. A pipe thus gets no part of a shorter line, even if the command is killed or shares the pipe.
type changePrinter struct {
	out    io.Writer
	asJSON bool
	text   changeFormatter
	lines  []byte
	ended  int // length of the start of lines that endLine has accepted
}

func (c *changesCmd) newPrinter(a *app) *changePrinter {
	return &changePrinter{out: a.out, asJSON: c.JSON}
}

// print adds an event to the output. Heartbeats print nothing, and neither do some events as text.
func (p *changePrinter) print(change api.Change) error {
	switch {
	case change.Type == "":
		return nil
	case p.asJSON: // IDs and event types contain no characters that JSON escapes.
		p.lines = append(append(p.lines, `{"id":"`...), change.ID...)
		p.lines = append(append(p.lines, `","type":"`...), change.Type...)
		p.lines = append(append(p.lines, `","data":`...), change.Data...)
		return p.endLine("}")
	}
	if text := p.text.describe(change.Type, change.Data); text != "" {
		return p.endLine(text)
	}
	return nil
}

// endLine adds text and a newline to the output.
func (p *changePrinter) endLine(text string) error {
	if p.lines = append(append(p.lines, text...), '\n'); len(p.lines) > pipeBuf {
		if err := p.flush(); err != nil {
			return err
		}
	}
	p.ended = len(p.lines)
	return nil
}

// flush writes the lines that endLine has accepted.
func (p *changePrinter) flush() error {
	if p.ended == 0 {
		return nil
	}
	_, err := p.out.Write(p.lines[:p.ended])
	p.lines, p.ended = append(p.lines[:0], p.lines[p.ended:]...), 0
	return outputError(err)
}
