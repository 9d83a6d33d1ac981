package life

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"strings"
)

// maxRepeats limits how long a node may keep logging one warning or error. The logs are checked after every
// action, and the scenario fails if this many consecutive checks see the same message.
const maxRepeats = 3

// logWatch tracks the warnings in one node's log.
type logWatch struct {
	offset  int64          // offset at which the next scan starts
	repeats map[string]int // For each warning, the number of consecutive checks that have seen it, including the latest.
}

// markLogs records the current end of each log, so that checkLogs sees only lines written after the cluster
// became healthy.
func (l *life) markLogs() error {
	for _, n := range l.Nodes {
		if l.logs[n.LogFile] == nil {
			l.logs[n.LogFile] = &logWatch{repeats: map[string]int{}}
		}
		info, err := os.Stat(n.LogFile)
		if err != nil {
			return err
		}
		l.logs[n.LogFile].offset = info.Size()
	}
	return nil
}

// checkLogs returns an error if a node has logged the same warning or error during maxRepeats consecutive
// checks. If the scenario keeps a member down on purpose, log lines with that member's address are ignored.
func (l *life) checkLogs() error {
	for _, n := range l.Nodes {
		w := l.logs[n.LogFile]
		if w == nil {
			continue
		}
		now, err := warnings(n.LogFile, w.offset)
		if err != nil {
			return err
		}
		maps.DeleteFunc(now, func(_, line string) bool { return l.away != nil && strings.Contains(line, l.away.Listen) })
		for text := range w.repeats {
			if now[text] == "" {
				delete(w.repeats, text)
			}
		}
		for text, line := range now {
			if w.repeats[text]++; w.repeats[text] >= maxRepeats {
				return fmt.Errorf("%s says for ever: %s", n, line)
			}
		}
	}
	return nil
}

// variablePart matches the numbers and IDs that differ between repetitions of a message.
var variablePart = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)

// warnings returns the warning and error lines of a log, starting at the given offset. The map key is a line's
// message, error and reason, with numbers masked, so that repetitions share one entry.
func warnings(path string, from int64) (map[string]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	found := map[string]string{}
	in := bufio.NewReader(io.NewSectionReader(f, from, 1<<62))
	for {
		line, err := in.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return found, nil
		}
		if err != nil {
			return nil, err
		}
		var entry struct{ Level, Msg, Error, Reason string }
		if json.Unmarshal([]byte(line), &entry) == nil && (entry.Level == "WARN" || entry.Level == "ERROR") {
			found[variablePart.ReplaceAllString(strings.Join([]string{entry.Msg, entry.Error, entry.Reason}, " "), "#")] = strings.TrimSpace(line)
		}
	}
}
