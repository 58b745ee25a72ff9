//go:build system

package testenv

func init() { strict = true }
