package sql

import (
	"cmp"
	"fmt"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/sql/prescan"
	"github.com/lsnode/lsnode/internal/sys/budget"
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
			if _, err := decodingCost(body, prescan.Summarize(body), 256<<20); (err != nil) != (n == statementLimit) {
				t.Errorf("%s with %d statements: %v", format, n, err)
			}
		}
	}
}

func TestParametersAreLimitedBeforeConversion(t *testing.T) {
	list := func(format, element string, n int) string {
		return fmt.Sprintf(format, strings.Repeat(element+",", n-1)+element)
	}
	const (
		plain, named     = `{"statements":[{"q":"","params":[%s]}]}`, `{"statements":[{"q":"","PARAMS":{%s}}]}`
		args, namedArgs  = `{"stmt":{"args":[%s]}}`, `{"batch":{"steps":[{"stmt":{"named_args":[%s]}}]}}`
		typed, typedName = `{"type":"text","value":"[,"}`, `{"name":"args","value":{"type":"text","value":""}}`
	)
	full := list(`{"q":"","params":[%s]}`, "1", parameterLimit)
	for name, c := range map[string]struct {
		body, want string
		memory     int64
	}{
		"plain":                 {body: list(plain, `{"base64":""}`, parameterLimit)},
		"named":                 {body: list(named, `"args":{"base64":""}`, parameterLimit)},
		"typed":                 {body: list(args, typed, parameterLimit)},
		"typed names":           {body: list(namedArgs, typedName, parameterLimit)},
		"too many plain":        {body: list(plain, "1", parameterLimit+1), want: "too many SQL variables"},
		"too many named":        {body: list(named, `"a":1`, parameterLimit+1), want: "too many SQL variables"},
		"too many typed":        {body: list(args, typed, parameterLimit+1), want: "too many SQL variables"},
		"too many typed names":  {body: list(namedArgs, typedName, parameterLimit+1), want: "too many SQL variables"},
		"arrays":                {body: list(plain, "[1]", 9000), want: "array or an object"},
		"objects":               {body: list(args, `{"value":{}}`, 9000), want: "array or an object"},
		"many statements":       {body: list(`{"statements":[%s]}`, full, 32)},
		"too many in all":       {body: list(`{"statements":[%s]}`, full, 33), want: "--sql-memory"},
		"more memory":           {body: list(`{"statements":[%s]}`, full, 33), memory: minMemory},
		"too many conditions":   {body: list(`{"conds":[%s]}`, "{}", 1<<20+1), want: "--sql-memory"},
		"unbalanced is ignored": {body: list("%s", "]}", 9000)},
	} {
		t.Run(name, func(t *testing.T) {
			got, want := fmt.Sprint(checkConvertible([]byte(c.body), minMemory+c.memory)), cmp.Or(c.want, "<nil>")
			if !strings.Contains(got, want) {
				t.Errorf("checkConvertible() = %s, want %s", got, want)
			}
		})
	}
}

func TestForwardedRequestBeyondTheBudgetIsRefused(t *testing.T) {
	s, w := &Service{Roles: new(role.Roles), Bodies: budget.New(1 << 20)}, httptest.NewRecorder()
	(&budget.Claim{Budget: s.Bodies}).Raise(1 << 19)
	body := strings.NewReader(strings.Repeat(" ", 2<<20))
	s.ServeHTTP(w, httptest.NewRequest("POST", "/run", body))
	if _, err := readOutcome(w.Result()); !reflect.DeepEqual(err, errBusy) {
		t.Errorf("the sender got %#v, want %#v", err, errBusy)
	}
	if body.Len() > 0 {
		t.Errorf("%d bytes are unread, which breaks the sender's connection", body.Len())
	}
}
