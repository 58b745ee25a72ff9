// Package search indexes the events of runs in Elasticsearch and OpenSearch, in the document format of the Python
// Saltpeter.
//
// [Writer] is a sinks.Destination. It converts each event to a document and creates that on a [Server]. A document's ID
// is derived from its event, so a redelivered event creates no duplicate, and each document is stored exactly once.
//
// The package starts no goroutines.
package search
