package sqlscript

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestLiteral(t *testing.T) {
	for _, tt := range []struct {
		value any
		want  string
	}{
		{nil, "NULL"}, {int64(math.MinInt64), "-9223372036854775808"},
		{1.0, "1.0"}, {-19.99, "-19.99"}, {3.3000000000000003, "3.300000000000000266"}, {math.Inf(-1), "-9e999"},
		{"", "''"}, {"it's", "'it''s'"}, {"a\nb", "('a' || char(10) || 'b')"}, {"\x1b", "char(27)"}, {"\xff", "CAST(X'FF' AS TEXT)"},
		{[]byte{}, "X''"}, {[]byte{0, 255}, "X'00FF'"},
	} {
		if got := Literal(tt.value); got != tt.want {
			t.Errorf("Literal(%#v) = %s, want %s", tt.value, got, tt.want)
		}
	}
}

func TestShellParsesFloatsExactly(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	r := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	values := []float64{0, 1e300, 1e-300, math.MaxFloat64, math.SmallestNonzeroFloat64}
	for range 5000 {
		short := float64(r.Int64N(1e9)) / math.Pow10(r.IntN(12))
		values = append(values, short, -math.Ldexp(r.Float64(), r.IntN(2000)-1000))
	}
	var script strings.Builder
	for _, f := range values {
		fmt.Fprintf(&script, "SELECT '%[1]s' WHERE %[1]s IS NOT ieee754_from_blob(X'%016X');\n", Literal(f), math.Float64bits(f))
	}
	cmd := exec.Command("sqlite3", "-bail")
	cmd.Stdin = strings.NewReader(script.String())
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("sqlite3 parses these literals inexactly (error %v):\n%s", err, out)
	}
}
