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

// Channel is the delivery status of a notification channel.
type Channel struct {
	Name string `json:"name"`
	// Kind is "webhook", "email" or "alertmanager".
	Kind string `json:"kind"`
	// To lists the destination hosts or email addresses. It is empty if each node reads the destination from a file or
	// variable.
	To string `json:"to"`
	// Last is the time of the event in the newest delivered notification.
	Last Time `json:"last"`
	// Waiting is the number of recent notifications that are not delivered yet.
	Waiting int `json:"waiting"`
	// Problem explains why deliveries are failing, and Since is when that began. Problem is empty if the channel works.
	Problem string `json:"problem,omitempty"`
	Since   Time   `json:"problem_since"`
	// Refused is the number of notifications that were abandoned, because the receiver rejected them or they were a day
	// old.
	Refused uint64 `json:"refused"`
	// Refusal is the reason why the last abandoned notification was not delivered.
	Refusal string `json:"refusal,omitempty"`
	// RefusedAt is when a notification was last abandoned. It is null if, at that time, some nodes were too old to
	// record this field.
	RefusedAt Time `json:"refused_at"`
	// Dropped is the number of events that were deleted because of feed_total before the channel read them.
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
}

// Notification describes a message to users, and its delivery status on each channel. Most notifications come in pairs:
// one when an alert is raised, and one when it ends. The kinds "output" and "start-dropped" report one-time events, so
// they have no second notification.
type Notification struct {
	Time Time `json:"time"`
	// Over is true if the alert ended, and false if it was raised.
	Over bool `json:"over"`
	Alert
	// Waiting names the channels to which delivery is still pending.
	Waiting []string `json:"waiting"`
	// NotTold names the channels that rejected the notification, or that accepted nothing for a day.
	NotTold []string `json:"not_told,omitempty"`
}

// Told returns the names of the channels to which the notification was delivered.
func (n *Notification) Told() []string {
	return slices.DeleteFunc(slices.Clone(n.Channels), func(name string) bool {
		return slices.Contains(n.Waiting, name) || slices.Contains(n.NotTold, name)
	})
}

// OverText says why the alert ended: "ok again", or "removed" if the job was removed. A job's recovery always names the
// successful run, so an empty n.Run means removal.
func (n *Notification) OverText() string {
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

// Masked returns only the scheme and host of a URL, because the rest may be a secret.
func Masked(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return "…"
	}
	return u.Scheme + "://" + u.Host + "/…"
}
