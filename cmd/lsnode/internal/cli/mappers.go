package cli

import (
	"fmt"
	"reflect"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/internal/core/units"
)

// unitMappers returns the kong options that parse flag values with package units, which accepts values such
// as "2d" and "64MB". They apply to every duration and to every flag tagged type:"size".
func unitMappers() []kong.Option {
	return []kong.Option{
		kong.TypeMapper(reflect.TypeFor[time.Duration](), integerMapper("duration", units.ParseDuration)),
		kong.NamedMapper("size", integerMapper("size", units.ParseSize)),
	}
}

// integerMapper returns a kong mapper that converts a flag's text with parse and stores the result in the
// flag's field. kind names the type of value in error messages, such as "duration".
func integerMapper[T ~int64](kind string, parse func(string) (T, error)) kong.MapperFunc {
	return func(ctx *kong.DecodeContext, target reflect.Value) error {
		token, err := ctx.Scan.PopValue(kind)
		if err != nil {
			return err
		}
		n, err := parse(fmt.Sprint(token.Value))
		target.SetInt(int64(n))
		return err
	}
}

// decodeString stores an argument unchanged. kong's own mapper passes it through JSON, which replaces bytes that are not UTF-8.
func decodeString(ctx *kong.DecodeContext, target reflect.Value) error {
	text, ok := ctx.Scan.Peek().Value.(string)
	err := ctx.Scan.PopValueInto("string", target.Addr().Interface())
	if ok && err == nil {
		target.SetString(text)
	}
	return err
}
