// Package notify sends notifications about alerts. The replicated state decides which alerts to raise (see
// fsm/alert.go).
//
// A [Channel] is a sinks.Destination. It uses a [Composer] to combine all changes since its last message into one
// [Message], and passes that to a [Sender]: [Email], [Webhook] or [Alertmanager]. It retries for up to a day. A new
// leader resumes from the replicated cursor, so a message may be sent twice, but every [Change] keeps the same ID.
// [Heartbeats] is a separate destination that calls a job's heartbeat URL after each success.
//
// The package starts no long-lived goroutines. Each channel has its own sinks.Reader, so a channel that hangs does not
// delay the others.
package notify
