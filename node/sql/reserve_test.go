package sql

import (
	"fmt"
	"strings"
	"testing"
)

func TestStatementLimitAppliesToEveryFormat(t *testing.T) {
	for format, statement := range map[string]string{
		`{"statements":[%s]}`:                `"a,b"`,
		`{"Statements":[%s]}`:                `{"q":"","params":[1,2]}`,
		`{"batch":{"steps":[%s]}}`:           `{}`,
		`{"requests":[%s,{"type":"close"}]}`: `{"type":"execute"}`,
		`{"requests":[{"type":"batch","batch":{"steps":[%s]}},{"type":"get_autocommit"},{"type":"close"}]}`: `{}`,
	} {
		for _, n := range []int{statementLimit - 1, statementLimit} {
			body := fmt.Appendf(nil, format, strings.Repeat(statement+",", n-1)+statement)
			if _, err := decodingCost(body, 256<<20); (err != nil) != (n == statementLimit) {
				t.Errorf("%s with %d statements: %v", format, n, err)
			}
		}
	}
}
