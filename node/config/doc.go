// Package config defines a node's configuration: its fields and defaults, their validation, and the checks
// and file lookups that depend on the host. It does not start a node.
package config
