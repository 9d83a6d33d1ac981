package cli

import (
	"fmt"
	"reflect"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node/internal/units"
)

// unitMappers makes kong parse every duration, and every flag tagged type:"size", with package units.
func unitMappers() []kong.Option {
	return []kong.Option{
		kong.TypeMapper(reflect.TypeFor[time.Duration](), integerMapper("duration", units.ParseDuration)),
		kong.NamedMapper("size", integerMapper("size", units.ParseSize)),
	}
}

// integerMapper returns a mapper that stores the result of parse. The kind names the value in errors.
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
