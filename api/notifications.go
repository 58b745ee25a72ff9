package api

import (
	"net/url"
	"slices"
)

// Notifications reports the notification channels, the open alerts and the delivery status of recent notifications.
type Notifications struct {
	Channels []Channel `json:"channels"`
	// Alerts lists the alerts that were raised and have not ended, newest first.
	Alerts []Alert `json:"alerts"`
	// Recent lists the latest notifications, both delivered and pending, newest first.
	Recent []Notification `json:"recent"`
	// Heartbeats lists the jobs whose heartbeat calls are failing.
	Heartbeats []Heartbeat `json:"heartbeats,omitempty"`
}

// Heartbeat describes a job whose heartbeat calls are failing. A heartbeat call is the request that is sent to the
// job's heartbeat_url after each successful run.
type Heartbeat struct {
	Job     string `json:"job"`
	Problem string `json:"problem"`
}

// Channel is the delivery status of a notification channel: a named destination for messages, such as a webhook.
type Channel struct {
	Name string `json:"name"`
	// Kind is "webhook", "email" or "alertmanager".
	Kind string `json:"kind"`
	// To lists the destination hosts or email addresses. It is empty if each node reads the destination from a file or
	// an environment variable.
	To string `json:"to"`
	// Last is when the event happened that the channel most recently delivered a notification about.
	Last Time `json:"last"`
	// Waiting is the number of recent notifications that are not delivered yet.
	Waiting int `json:"waiting"`
	// Problem explains why deliveries are failing, and Since is when that began. Problem is empty if the channel works.
	Problem string `json:"problem,omitempty"`
	Since   Time   `json:"problem_since"`
	// Refused is the number of abandoned notifications. A notification is abandoned if the receiver rejects it, or if
	// it is still undelivered after a day.
	Refused uint64 `json:"refused"`
	// Refusal is the reason why the last abandoned notification was not delivered.
	Refusal string `json:"refusal,omitempty"`
	// RefusedAt is when a notification was last abandoned. It is null if some nodes then ran an old version that
	// doesn't record this time.
	RefusedAt Time `json:"refused_at"`
	// Dropped is the number of events that were deleted before the channel read them, because the stored events reached
	// the size limit feed_total.
	Dropped uint64 `json:"dropped"`
}

// Alert is a problem that users were notified about and that is not resolved yet.
type Alert struct {
	Kind  string `json:"kind"`
	Job   string `json:"job,omitempty"`
	Group string `json:"group,omitempty"`
	Run   string `json:"run,omitempty"`
	// Name identifies the alert's subject if that is neither a job nor the whole cluster.
	Name     string   `json:"name,omitempty"`
	Since    Time     `json:"since"`
	Text     string   `json:"text,omitempty"`
	Channels []string `json:"channels"`
	// Unsteady is true if the job changes so often that it is reported in summaries. It may be ok at the moment.
	Unsteady bool `json:"unsteady,omitempty"`
}

// Notification describes a message to users, and its delivery status on each channel.
//
// An alert causes a notification when it is raised, when it changes, and when it ends. A one-time event (the kind
// "output" or "start-dropped") causes only one.
type Notification struct {
	Time Time `json:"time"`
	// Resolved is true if the alert ended, and false if it was raised.
	Resolved bool `json:"over"`
	// Update is true if the notification reports no new problem, only the job's current status.
	Update bool `json:"update,omitempty"`
	Alert
	// Waiting names the channels to which delivery is still pending.
	Waiting []string `json:"waiting"`
	// NotDeliveredTo names the channels that rejected the notification, or that accepted nothing for a day.
	NotDeliveredTo []string `json:"not_told,omitempty"`
}

// DeliveredTo returns the names of the channels to which the notification was delivered.
func (n *Notification) DeliveredTo() []string {
	return slices.DeleteFunc(slices.Clone(n.Channels), func(name string) bool {
		return slices.Contains(n.Waiting, name) || slices.Contains(n.NotDeliveredTo, name)
	})
}

// UpdateText returns "unsteady" for a summary, "update" for an update, and "" for any other notification.
func (n *Notification) UpdateText() string {
	switch {
	case n.Unsteady:
		return "unsteady"
	case n.Update:
		return "update"
	default:
		return ""
	}
}

// ResolvedText says why the alert ended: "removed" if its job was removed, and otherwise "ok again".
func (n *Notification) ResolvedText() string {
	// When a job recovers, the notification always names the successful run. Without a run, the job was removed.
	if n.Job != "" && n.Run == "" {
		return "removed"
	}
	return "ok again"
}

// ChannelTest is the result of one node's attempt to send a test message to a channel. Problem is empty on success.
type ChannelTest struct {
	Node    string `json:"node"`
	Problem string `json:"problem,omitempty"`
}

// ChannelTested is the response to a channel test. It has one result for each node.
type ChannelTested struct {
	Channel string        `json:"channel"`
	Nodes   []ChannelTest `json:"nodes"`
}

// MaskURL shortens a URL to its scheme and host for display, because the rest may be a secret.
func MaskURL(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return "…"
	}
	return u.Scheme + "://" + u.Host + "/…"
}
