package sqldiff

import (
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/node/internal/sqlscript"
)

// Out is a [sqlscript.Writer].
type Out = *sqlscript.Writer

// NewOut calls [sqlscript.NewWriter].
func NewOut(w io.Writer) Out { return sqlscript.NewWriter(w) }

// Literal calls [sqlscript.Literal].
func Literal(value any) string { return sqlscript.Literal(value) }

// RoundTrips reports whether value is anything but a float with more than 15 digits.
func RoundTrips(value any) bool {
	v, ok := value.(float64)
	mantissa, _, _ := strings.Cut(strconv.FormatFloat(math.Abs(v), 'e', -1, 64), "e")
	return !ok || len(mantissa) <= len("1.23456789012345")
}

// Join calls [sqlscript.Join].
func Join(parts []string, operator string) string { return sqlscript.Join(parts, operator) }

// SafeToPrint calls [sqlscript.SafeToPrint].
func SafeToPrint(sql string) bool { return sqlscript.SafeToPrint(sql) }
