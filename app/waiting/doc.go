// Package waiting knows on which machines a wrapper waits for launches, and hands them over.
//
// A [LocalRegistry] on every node has those that are connected there. It tells the leader, whose [LeaderRegistry] says at which node a machine's wrapper is.
// Nothing of this is replicated, and nothing rests on it: what is wrong or missing here costs a launch the time that the launcher takes.
package waiting
