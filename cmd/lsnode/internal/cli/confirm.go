package cli

import (
	"bufio"
	"fmt"
	"strings"
)

// confirm prompts the user and returns an error unless the answer is "yes".
func (a *app) confirm(question string) error { return a.confirmWith("--yes", question) }

// confirmWith prompts the user and returns an error unless the answer is "yes". The error names the given
// flag as the way to skip the prompt.
func (a *app) confirmWith(flag, question string) error {
	if a.prompt(question) != "yes" {
		return fmt.Errorf("not confirmed, so nothing was done; pass %s to skip the prompt", flag)
	}
	return nil
}

// prompt prints a question, and returns the next line of standard input in lower case. The answer is empty if nothing can be
// read, or if the command is interrupted.
func (a *app) prompt(question string) string {
	a.messagef("%s [yes/no] ", question)
	if a.in == nil {
		return ""
	}
	if a.answers == nil {
		a.answers = bufio.NewScanner(a.in)
	}
	line := make(chan string, 1)
	go func() { // A read from a terminal cannot be canceled, so after an interrupt this goroutine ends with the process.
		a.answers.Scan()
		line <- a.answers.Text()
	}()
	select {
	case answer := <-line:
		return strings.ToLower(strings.TrimSpace(answer))
	case <-a.ctx.Done():
		return ""
	}
}
