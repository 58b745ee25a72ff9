// Package api defines the request and response types of a node's HTTP API, and a few messages that the API, the web
// pages and spctl share.
//
// The main types are [Job], [Run], [Machine], [Event], [Status] and, for errors, [Problem]. Package client sends the
// requests, package server serves them, and package summary builds the responses. This package starts no goroutines.
//
// These conventions apply throughout:
//
//   - A [Time] that is zero is encoded as null, and means that the time is unknown or does not apply.
//   - A field whose name ends in Millis is a duration in milliseconds.
//   - A string field that refers to a run holds the run's ID.
//   - The "responding node" is the node that served the request.
//
// A few terms appear in many types:
//
//   - A start is an occasion on which a job is due or requested. It either becomes a run or is skipped.
//   - A node is a server of the Saltpeter cluster. A machine is a host that runs the jobs' commands.
//   - The wrapper is the program that runs a command on a machine and reports its output and result.
//   - Names such as output_limit are keys in the configuration files.
//
// New JSON keys may be added at any time, but existing keys are never renamed or removed. The type names are also the
// schema names in /api/v1/openapi.json.
package api
