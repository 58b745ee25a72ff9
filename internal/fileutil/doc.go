// Package fileutil creates files safely: atomic writes ([AtomicFile]), appends that refuse untrusted links, file names
// for arbitrary text, and state directories. It starts no goroutines.
package fileutil
