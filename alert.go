package saltpeter

// AlertKind says what people are told of.
type AlertKind string

// The kinds. They are in snapshots, log entries and messages: what a word means never changes.
const (
	AlertFailed AlertKind = "failed" // a job's run
	AlertMissed AlertKind = "missed" // a job's start
	AlertLate   AlertKind = "late"   // a job is not done in time

	AlertQuorum      AlertKind = "quorum"      // no node may fail any more
	AlertSalt        AlertKind = "salt"        // no Salt master works
	AlertConfig      AlertKind = "config"      // configuration files have errors
	AlertMaintenance AlertKind = "maintenance" // one seems forgotten
	AlertCertificate AlertKind = "certificate" // that of the API has expired or will soon, or can't be used
	AlertHistory     AlertKind = "history"     // a lowered limit or a full disk deletes history, or is about to
)

// Alert is something that people were told of and that is not over. When it is, the same channels tell that too.
type Alert struct {
	Kind     AlertKind `cbor:"1,keyasint"`
	Run      string    `cbor:"2,keyasint,omitempty"` // that it is about
	Text     string    `cbor:"3,keyasint,omitempty"` // why, in words
	Millis   int64     `cbor:"4,keyasint"`           // when it began
	Channels []string  `cbor:"5,keyasint,omitempty"`
	Name     string    `cbor:"6,keyasint,omitempty"` // of what it is about, where that is neither a job nor the whole cluster
}

// JobAlert is an alert about a job, or about the cluster where Job is empty.
type JobAlert struct {
	Alert
	Job, Group string
}
