package config

// Begins is the former name of [Config.CheckBootstrap].
//
// Deprecated: Use [Config.CheckBootstrap].
func (c Config) Begins(restored bool) error { return c.CheckBootstrap(restored) }

// Denied is the former name of [WithPortHint].
//
// Deprecated: Use [WithPortHint].
func Denied(err error) error { return WithPortHint(err) }

// Fixed is the former name of [NeedRestart].
//
// Deprecated: Use [NeedRestart].
func Fixed(have, next Config) []string { return NeedRestart(have, next) }
