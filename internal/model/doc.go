// Package model defines the types and errors that the other packages of Saltpeter share.
//
// The main types follow a job from its schedule to its result:
//
//   - A [Job] is a definition from the YAML files. Each of its scheduled times is called a tick.
//   - A [Claim] is the leader's proposal to turn a tick into a [Run]. A tick that gets no run is recorded as a [Skip],
//     for example during a maintenance [Window].
//   - A [Target] is one machine in one run. A [Launch] starts the wrapper, sp_wrapper, on a batch of targets.
//   - Each wrapper sends a [GrantRequest] for permission to start the command. At most one wrapper per target gets the
//     grant. That wrapper, the grant holder, sends the output and the result in a [Report].
//   - An [Event] records a change in the change feed, from which job logs and notifications are produced.
//
// [Settings] holds the cluster-wide configuration, and [Error] is an error that is shown to users.
//
// The package imports only the standard library, starts no goroutines and opens no files. Adapters between the other
// packages are in package app. All values are plain data. Callers must not modify a value that they got from a view of
// the replicated state.
//
// A "since" struct tag marks a field that older versions don't know. See package internal/model/since.
//
// A timestamp whose name contains Millis is in Unix milliseconds. A tick is in whole Unix seconds.
package model
