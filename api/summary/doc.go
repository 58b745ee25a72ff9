// Package summary builds the response types of package api from the replicated state, from a single run up to an
// overview of all jobs. The HTTP API and the web pages both use it, so they show the same information.
//
// Each node has one [Service], which holds the caches that requests share. [Service.SummarizerFor] returns a
// [Summarizer], which builds summaries from one immutable [View] of the replicated state.
//
// The package is independent of HTTP and never changes the replicated state. Only [Service.RefreshIndexLoop] starts a
// goroutine, and it waits for that goroutine before it returns.
//
// # Files
//
//	summarizer.go, node.go, convert.go        the service, its view, and the conversion of stored types
//	job*.go, next_start.go, followers.go      jobs and their warnings
//	run*.go, attempts.go, machine*.go         runs and their machines
//	query*.go, search*.go, find.go            filters on runs, and searches in output and names
//	overview.go, triage*.go, fail*.go         what is failing, grouped by cause
//	messages*.go, last_lines*.go, salt_*.go   what commands and Salt states have printed
//	timeline*.go, ranking*.go, trend.go       the past
//	plan*.go, collisions*.go                  the future
//	maintenance*.go, skipped*.go              what didn't start, and why
//	status*.go, activity*.go, page_header.go  the cluster, and who changed it
package summary
