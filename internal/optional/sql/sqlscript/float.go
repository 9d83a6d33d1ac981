package sqlscript

import (
	"bytes"
	"math"
	"strconv"
	"strings"
)

// AppendFloat appends an SQL expression for the floating-point value f. SQLite's parser does not always round
// correctly, so the shortest representation can load as a neighboring value. Writing 19 digits instead of the
// usual 17 prevents that, except for very small and very large magnitudes. Those are scaled by a power of
// two, which is exact.
func AppendFloat(to []byte, f float64) []byte {
	const digits, scale = 19, 1 << 62
	switch size := math.Abs(f); {
	case math.IsInf(f, 1):
		return append(to, "9e999"...)
	case math.IsInf(f, -1):
		return append(to, "-9e999"...)
	case size > 1e80:
		return strconv.AppendInt(append(AppendFloat(to, f/scale), '*'), scale, 10)
	case size < 1e-80 && size > 0:
		return strconv.AppendInt(append(AppendFloat(to, f*scale), '/'), scale, 10)
	}
	return appendDecimal(to, f, digits)
}

// appendDecimal appends f with a decimal point or an exponent, so that SQLite does not read it as an integer.
func appendDecimal(to []byte, f float64, digits int) []byte {
	start := len(to)
	to = strconv.AppendFloat(to, f, 'g', digits, 64)
	if !bytes.ContainsAny(to[start:], ".e") {
		to = append(to, ".0"...)
	}
	return to
}

// readableFloat is like [AppendFloat], but keeps a number such as 19.99 short.
func readableFloat(f float64) string {
	if shortestIsSafe(f) {
		return string(appendDecimal(nil, f, -1))
	}
	return string(AppendFloat(nil, f))
}

// shortestIsSafe reports whether SQLite parses the shortest decimal representation of f back to f.
//
// SQLite divides the digits by a power of ten, so both must be exact as floats. Some versions round the quotient twice,
// so the decimal must also not lie almost halfway between f and its neighbor.
func shortestIsSafe(f float64) bool {
	const maxDigits, maxPower, margin = 1e15, 22, 1.005
	whole, fraction, _ := strings.Cut(strconv.FormatFloat(f, 'f', -1, 64), ".")
	digits, err := strconv.ParseFloat(whole+fraction, 64)
	if err != nil || math.Abs(digits) >= maxDigits || len(fraction) > maxPower {
		return false
	}
	power := math.Pow10(len(fraction))
	distance := math.FMA(-f, power, digits) / power // from f to the decimal
	return f+distance*margin == f
}
