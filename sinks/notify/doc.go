// Package notify sends notifications about alerts, the output of jobs, and planned starts that were dropped. The
// replicated state decides what to send (see fsm/alert.go and fsm/notify_output.go).
//
// A [Channel] is a sinks.Destination. It uses a [Composer] to combine all changes since its last message into one
// [Message], and passes that to a [Sender]: [Email], [Webhook] or [Alertmanager]. It retries for up to a day. A new
// leader resumes from the replicated cursor, so a message may be sent twice, but every [Change] keeps the same ID.
// [Heartbeats] is a separate destination that calls a job's heartbeat URL after each success.
//
// Each channel has its own sinks.Reader, so a channel that hangs does not delay the others. The output of jobs goes
// through a second reader and [Channel], so that it never delays an alert. Only a channel with [Channel.Concurrent]
// starts long-lived goroutines.
package notify
