// Package demo tests "saltpeter demo" with real processes. It checks that the demo starts, that every command it prints
// works as described, and that it leaves no files or processes behind however it is stopped.
package demo
