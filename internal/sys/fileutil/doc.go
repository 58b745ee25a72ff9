// Package fileutil creates files safely. It provides atomic writes ([WriteAtomic], [AtomicFile]), appends that reject
// untrusted links ([OpenAppend]), file names for arbitrary text ([SafeName]), and private state directories
// ([StateDir]). It starts no goroutines.
package fileutil
