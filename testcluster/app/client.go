package app

import (
	"bufio"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// busyTimeout is the readers' busy timeout, a value that a typical application would set.
const busyTimeout = time.Second

func newClient(kind, db string) (client, error) {
	switch kind {
	case "go":
		c := &goClient{db: db}
		return c, c.reopen()
	case "shell":
		c := &lineClient{queryInput: shellQuery, argv: []string{"sqlite3", "-batch", "-bail", "-cmd",
			fmt.Sprintf(".timeout %d", busyTimeout.Milliseconds()), db}}
		return c, c.reopen()
	case "python":
		c := &lineClient{queryInput: "look\n", reopenInput: "open\n", argv: []string{"python3", "-u", "-c", pythonReader, db,
			fmt.Sprint(busyTimeout.Seconds()), stateQuery}}
		return c, c.reopen()
	}
	return nil, fmt.Errorf("client %q: want go, shell or python", kind)
}

// goClient reads with the SQLite library that is linked into this binary.
type goClient struct {
	db   string
	conn *Conn
}

func (c *goClient) queryState() (line string, err error) {
	err = c.conn.Row(stateQuery, &line)
	return line, err
}

func (c *goClient) reopen() (err error) {
	err = c.conn.Close()
	c.conn = nil
	if err != nil {
		return err
	}
	c.conn, err = Open(c.db, Settings{Busy: busyTimeout})
	return err
}

func (c *goClient) close() error { return c.conn.Close() }

// shellQuery is stateQuery on a single line, because the sqlite3 shell processes its input line by line.
var shellQuery = strings.ReplaceAll(stateQuery, "\n", " ") + ";\n"

//go:embed reader.py
var pythonReader string

// lineClient reads through a subprocess, the sqlite3 shell or Python, that responds to each query line with
// one line of output. These programs use their own SQLite library, typically a different version from ours.
type lineClient struct {
	argv []string
	// queryInput is the text to write to the subprocess's stdin to make it run the query.
	queryInput string
	// reopenInput is the text to write to the subprocess's stdin to make it reopen the database. If it is
	// empty, the subprocess is restarted instead.
	reopenInput string

	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	stderr *tail
}

func (c *lineClient) queryState() (string, error) {
	if _, err := io.WriteString(c.in, c.queryInput); err != nil {
		return "", c.exitError(err)
	}
	line, err := c.out.ReadString('\n')
	if err != nil {
		return "", c.exitError(err)
	}
	return strings.TrimSpace(line), nil
}

func (c *lineClient) exitError(err error) error {
	c.cmd.Wait()
	return fmt.Errorf("%s: %w: %s", c.argv[0], err, c.stderr)
}

func (c *lineClient) reopen() (err error) {
	if c.cmd != nil && c.reopenInput != "" {
		if _, err := io.WriteString(c.in, c.reopenInput); err != nil {
			return c.exitError(err)
		}
		return nil
	}
	if err := c.close(); err != nil {
		return err
	}
	c.cmd, c.stderr = exec.Command(c.argv[0], c.argv[1:]...), &tail{}
	c.cmd.Stderr = c.stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, outErr := c.cmd.StdoutPipe()
	in, inErr := c.cmd.StdinPipe()
	if err := errors.Join(outErr, inErr); err != nil {
		return err
	}
	c.in, c.out = in, bufio.NewReader(out)
	return c.cmd.Start()
}

func (c *lineClient) close() error {
	if c.cmd == nil {
		return nil
	}
	err := errors.Join(c.in.Close(), c.cmd.Wait())
	c.cmd = nil
	return err
}
