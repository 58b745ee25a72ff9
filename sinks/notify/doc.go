// Package notify tells people of alerts: what the replicated state decided that they should hear of (fsm/alert.go).
//
// Duty: a Channel is a sinks.Destination. What happened since its last message goes into one message, which is repeated until it has arrived, for a
// day at most. Whoever leads next goes on from the replicated mark; so a message may come twice, and every change in it has an id that stays
// the same.
//
// It starts no goroutine: each channel has a sinks.Reader, so that one that hangs holds up nobody else.
package notify
