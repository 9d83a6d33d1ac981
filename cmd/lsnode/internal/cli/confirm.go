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
	a.messagef("%s [yes/no] ", question)
	answer := ""
	if a.in != nil {
		scanner := bufio.NewScanner(a.in)
		scanner.Scan() // if nothing can be read, the answer is empty, which counts as "no"
		answer = strings.TrimSpace(scanner.Text())
	}
	if !strings.EqualFold(answer, "yes") {
		return fmt.Errorf("not confirmed, so nothing was done; pass %s to skip the prompt", flag)
	}
	return nil
}
