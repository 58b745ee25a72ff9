// Package summary builds the response types of package api from the replicated state, from a single run up to an
// overview of all jobs. The HTTP API and the web pages both use it, so they show the same information.
//
// Each node has one [Service], which holds the caches that requests share. [Service.SummarizerFor] returns a
// [Summarizer], which builds summaries from one immutable [View] of the replicated state.
//
// The package is independent of HTTP and never changes the replicated state. Only [Service.RefreshIndex] starts a
// goroutine, and it waits for that goroutine before it returns.
package summary
