// Package search runs real Elasticsearch and OpenSearch servers on loopback. Its test checks that every document of a
// run is stored exactly once despite failures. "make search-up" uses the package to start a server for experiments.
//
// A [Server] is one process tree. The package's only goroutine belongs to a started Server and waits for its process to
// exit. Like integration/rig, this package imports no product code.
package search
