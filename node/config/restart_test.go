package config

import (
	"reflect"
	"slices"
	"testing"
)

// When a Config field changes, NeedRestart must return the name of the matching command-line flag. Fields that
// need no restart, which the variable "changeable" lists, must not be reported. The test covers string,
// boolean, number and slice fields.
func TestFixed(t *testing.T) {
	var have Config
	for i := range reflect.TypeFor[Config]().NumField() {
		field := reflect.TypeFor[Config]().Field(i)
		if !field.IsExported() {
			continue
		}
		next := have
		v := reflect.ValueOf(&next).Elem().Field(i)
		switch v.Kind() {
		case reflect.String:
			v.SetString("x")
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Int, reflect.Int64:
			v.SetInt(7)
		case reflect.Uint32:
			v.SetUint(7)
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		default:
			continue
		}
		var want []string
		if !slices.Contains(changeable, field.Name) {
			want = []string{flagOf(field.Name)}
		}
		if got := NeedRestart(have, next); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", field.Name, got, want)
		}
	}
	for field, flag := range map[string]string{"DBDir": "db-dir", "HTTP": "http", "NATS": "nats", "NATSCredentials": "nats-credentials", "NATSNkey": "nats-nkey", "NATSCA": "nats-ca", "LogBytes": "log-bytes", "ExecOn": "exec-on", "DataDir": "data-dir"} {
		if got := flagOf(field); got != flag {
			t.Errorf("flag of %s: %s, want %s", field, got, flag)
		}
	}
}
