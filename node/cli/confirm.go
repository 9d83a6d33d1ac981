package cli

import (
	"bufio"
	"fmt"
	"strings"
)

// confirm asks a person, and returns nil if the answer is yes.
func (a *app) confirm(question string) error { return a.confirmWith("--yes", question) }

// confirmWith is confirm where another flag does without asking.
func (a *app) confirmWith(flag, question string) error {
	a.tell("%s [yes/no] ", question)
	answer := ""
	if a.in != nil {
		scanner := bufio.NewScanner(a.in)
		scanner.Scan() // no line is no answer
		answer = strings.TrimSpace(scanner.Text())
	}
	if !strings.EqualFold(answer, "yes") {
		return fmt.Errorf("it was not confirmed: nothing was done (%s does it without asking)", flag)
	}
	return nil
}
