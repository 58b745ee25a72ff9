// Package search indexes the events of runs in Elasticsearch and OpenSearch, in the document format of the Python
// Saltpeter.
//
// [Writer] is a sinks.Destination. It converts each event to a document, and stores the document on a [Server]. A
// document's ID is derived from its event, so an event that is delivered twice is still stored only once.
//
// The package starts no goroutines.
package search
