// Package app is where the parts of a node meet: it builds one from its settings, starts the parts in order and stops them in the opposite one.
//
// What has a job of its own is a package below this one, and is given what it needs of the others; to find out who does something, read the
// fields of [App]. What stands here connects them: New opens a node and connect makes its parts, Run starts them on every node and lead on the
// one that leads, answers is the table of which request goes to whom.
//
// Run owns every goroutine. Three nodes start from it in one test: network, file layer, clocks and launcher can be given ([Hooks]).
package app
