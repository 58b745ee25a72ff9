package model

import (
	"encoding/json"
	"time"
)

// AlertKind identifies the problem that an [Alert] is about.
type AlertKind string

// The alert kinds. They are stored in snapshots and log entries and sent in notifications, so their meanings must never
// change.
const (
	// AlertFailed means that a run of the job failed.
	AlertFailed AlertKind = "failed"
	// AlertMissed means that the job missed a scheduled start.
	AlertMissed AlertKind = "missed"
	// AlertLate means that the job did not finish in time.
	AlertLate AlertKind = "late"

	// AlertQuorum means that the cluster can't survive the loss of another node.
	AlertQuorum AlertKind = "quorum"
	// AlertVoters means that the cluster has had three voters, and has had too few for an hour.
	AlertVoters AlertKind = "voters"
	// AlertSalt means that the cluster has no working Salt master.
	AlertSalt AlertKind = "salt"
	// AlertConfig means that the configuration files have errors.
	AlertConfig AlertKind = "config"
	// AlertMaintenance means that a maintenance window without an end time has been active for so long that it may have
	// been forgotten.
	AlertMaintenance AlertKind = "maintenance"
	// AlertCertificate means that the API's TLS certificate has expired, will expire soon, or can't be used.
	AlertCertificate AlertKind = "certificate"
	// AlertHistory means that the history of runs is being deleted early, or is about to be. The cause is a full disk,
	// or a history limit that a user lowered.
	AlertHistory AlertKind = "history"
	// AlertChannel means that delivery to the notification channel in [Alert.Name] fails.
	AlertChannel AlertKind = "channel"
	// AlertState means that the state of the node in [Alert.Name] differs from that of the others.
	AlertState AlertKind = "state"
	// AlertNode means that the node in [Alert.Name] does not answer.
	AlertNode AlertKind = "node"
	// AlertOverload means that the nodes have had too much work for a while, and that this has cost a start.
	AlertOverload AlertKind = "overload"
	// AlertDisk means that the disk of the node in [Alert.Name] is nearly full.
	AlertDisk AlertKind = "disk"
	// AlertStopped means that the node in [Alert.Name] has stopped because of its disk. It is never replicated.
	AlertStopped AlertKind = "stopped"
	// AlertHealth means that a check of the cluster fails, and that no other kind covers it. [Alert.Name] says which.
	AlertHealth AlertKind = "health"
	// AlertLeader means that the node in [Alert.Name] has no leader. That node sends it, and it is never replicated.
	AlertLeader AlertKind = "leader"
)

// Alert is an unresolved problem that users were notified about. When the problem is resolved, a second notification
// goes to the same channels.
type Alert struct {
	Kind     AlertKind `cbor:"1,keyasint"`
	Run      string    `cbor:"2,keyasint,omitempty"` // ID of the affected run
	Text     string    `cbor:"3,keyasint,omitempty"` // description of the problem
	Millis   int64     `cbor:"4,keyasint"`           // when the alert began
	Channels []string  `cbor:"5,keyasint,omitempty"`
	// Name says what the alert is about, if that is neither a job nor the whole cluster. An example is a maintenance
	// window.
	Name string `cbor:"6,keyasint,omitempty"`
	// Sources has labels, such as "check=disk" and "node=sp-1", for the findings behind an alert about the cluster.
	Sources []string `cbor:"7,keyasint,omitempty" json:"-"`
}

// JobAlert is an [Alert] together with the name and group of its job. The job name is empty for an alert about the
// cluster.
type JobAlert struct {
	Alert
	Job, Group string
}

// Channel is a destination for notifications, as configured in saltpeter_notify. It contains no secrets. Instead, it
// names the files or environment variables from which each node reads them.
type Channel struct {
	Name string `json:"name"`
	Kind string `json:"kind"` // ChannelWebhook, ChannelEmail or ChannelAlertmanager
	// URLs lists the addresses that notifications are sent to. A webhook whose URL is secret uses URLFile or URLEnv
	// instead.
	URLs    []string        `json:"urls,omitempty"`
	URLFile string          `json:"url_file,omitempty"`
	URLEnv  string          `json:"url_env,omitempty"`
	Body    json.RawMessage `json:"body,omitempty"` // template for a webhook's request body
	// Server, DisableTLS, From and To apply to email. Server is the mail server's host:port, and DisableTLS disables
	// TLS.
	Server     string   `json:"server,omitempty"`
	DisableTLS bool     `json:"plain,omitempty"`
	From       string   `json:"from,omitempty"`
	To         []string `json:"to,omitempty"`
	// RemindEvery is how often the channel gets its open alerts again, or 0 if it doesn't.
	RemindEvery time.Duration `json:"remind,omitempty"`
	// LabelsKnownFailures adds a label in Alertmanager to the alerts of jobs that are marked as known.
	LabelsKnownFailures bool `json:"known_label,omitempty"`
	// Access says how nodes authenticate to the destination. Search servers use the same settings.
	Access DestinationAuth `json:"access,omitzero"`
}

// The possible values of [Channel.Kind].
const (
	ChannelWebhook      = "webhook"
	ChannelEmail        = "email"
	ChannelAlertmanager = "alertmanager"
)

// AcceptsOutput reports whether the channel can receive job output. The state machine calls it, so the answer for a
// released kind must never change.
func (c *Channel) AcceptsOutput() bool { return c.Kind != ChannelAlertmanager }

// WebhookVariables lists the variables that a webhook's body template can use, such as $title.
var WebhookVariables = []string{"title", "text", "link", "state", "cluster", "id"}
