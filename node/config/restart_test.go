package config

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// NeedRestart ignores the fields that a reload applies or that need no applying. For every other field it
// returns flags that the manual lists.
func TestNeedRestart(t *testing.T) {
	ignored := strings.Fields(`
		Databases ArchivePolicy ChangesTo HTTPAdminTokenFile HTTPReadTokenFile HTTPSQLTokenFile
		Peers Adopt SkipDatabases OrJoin Replace
		Guard Worker Logger Version Reload Reread Embedded ExecEnvUpdate`) // by line: reloaded, read only at startup, not settings
	manual, err := os.ReadFile("../../docs/reference/settings.md")
	if err != nil {
		t.Fatal(err)
	}
	for field := range reflect.TypeFor[Config]().Fields() {
		if !field.IsExported() {
			continue
		}
		var next Config
		setNonzero(reflect.ValueOf(&next).Elem().FieldByIndex(field.Index))
		got := NeedRestart(Config{}, next)
		if restart := !slices.Contains(ignored, field.Name); restart != (len(got) == 1) {
			t.Errorf("%s: got %q; needs a restart: %v", field.Name, got, restart)
		}
		for _, flag := range strings.Fields(strings.NewReplacer(",", "", " or ", " ").Replace(strings.Join(got, " "))) {
			if !regexp.MustCompile("(?m)^\\| `--" + flag + "[ `]").Match(manual) {
				t.Errorf("%s: docs/reference/settings.md has no --%s", field.Name, flag)
			}
		}
	}
	for field, flag := range map[string]string{"DBDir": "db-dir", "HTTP": "http", "NATS": "nats", "NATSCredentials": "nats-credentials", "NATSNkey": "nats-nkey", "NATSCA": "nats-ca", "LogBytes": "log-bytes", "ExecOn": "exec-on", "DataDir": "data-dir"} {
		if got := flagOf(field); got != flag {
			t.Errorf("flag of %s: %s, want %s", field, got, flag)
		}
	}
}

// setNonzero sets v to a value other than its zero value. It panics for an unsupported kind.
func setNonzero(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.Struct:
		setNonzero(v.Field(0))
	case reflect.Chan:
		v.Set(reflect.MakeChan(reflect.ChanOf(reflect.BothDir, v.Type().Elem()), 0))
	case reflect.Func:
		v.Set(reflect.MakeFunc(v.Type(), nil))
	default:
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	}
}
