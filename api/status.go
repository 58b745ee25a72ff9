package api

import "github.com/syscollective/saltpeter/internal/model"

// Status is the responding node's view of itself, its cluster and the replicated state.
type Status struct {
	Node    NodeInfo    `json:"node"`
	Cluster ClusterInfo `json:"cluster"`
	Version string      `json:"version"`
	Time    Time        `json:"time"`  // the node's current time
	Index   uint64      `json:"index"` // log index of the replicated state that was read
	// Stale reports whether the data comes from the node's local state, because no leader was available to confirm it.
	Stale  bool   `json:"stale"`
	Auth   string `json:"auth"`             // the auth setting; "none" if authentication is off
	Banner string `json:"banner,omitempty"` // see [Banner]
	// NotMemberReason explains why the node is not a working member of a cluster. It is empty if the node is one.
	NotMemberReason string `json:"forming,omitempty"`
	// RestoredParts is how many parts of a backup the nodes have received, during a restore.
	RestoredParts int `json:"restored_parts,omitempty"`

	Launcher Launcher   `json:"launcher"`
	Config   ConfigInfo `json:"config"`
	Jobs     JobsInfo   `json:"jobs"`
	Runs     RunsInfo   `json:"runs"`
	Feed     FeedInfo   `json:"feed"`

	// Readers lists the destinations that events are delivered to, such as search servers.
	Readers []Reader `json:"readers"`
	// Channels lists only the notification channels that currently can't deliver messages. [Notifications] lists all
	// channels.
	Channels []Channel `json:"channels,omitempty"`
	// ChannelsThatGaveUp lists the channels that gave up on delivering a notification within the last day.
	ChannelsThatGaveUp []Channel `json:"not_told,omitempty"`
	// Heartbeats lists the jobs for which calling heartbeat_url fails.
	Heartbeats []Heartbeat `json:"heartbeats,omitempty"`

	// Maintenance lists the active maintenance windows, excluding pauses.
	Maintenance []Window `json:"maintenance"`
	// Faults lists problems with the node's process and with its cluster.
	Faults []string `json:"faults"`
	Shadow *Shadow  `json:"shadow,omitempty"`
	// Retention has warnings about history that is being deleted, or soon will be, because of lowered limits or full
	// disks.
	Retention []string `json:"retention,omitempty"`
	// FailedChecks lists the health checks that failed when the node last made them, a few seconds ago.
	FailedChecks []Check `json:"failed_checks,omitempty"`
	// Overload is a warning that the nodes have too much work, or empty.
	Overload string `json:"overload,omitempty"`
	// Certificate is the status of the responding node's API certificate. It is omitted if the API does not use TLS.
	Certificate *Certificate `json:"certificate,omitempty"`
}

// NodeInfo describes the node that served the request.
type NodeInfo struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	// Role is "leader", "follower" or "candidate".
	Role    string `json:"role"`
	Started Time   `json:"started"`
	// Applied is the index of the last log entry that the node has applied. Commit is the index of the last entry that
	// the node knows to be committed.
	Applied uint64 `json:"applied"`
	Commit  uint64 `json:"commit"`
}

// ClusterInfo describes the cluster, as seen by the responding node.
type ClusterInfo struct {
	ID      string   `json:"id"`
	Leader  string   `json:"leader"` // empty if no leader is known
	Term    uint64   `json:"term"`
	Members []Member `json:"members"`
}

// Launcher is the status of the component that starts commands on machines, such as Salt. It is filled only if the
// responding node is a working member of a cluster.
type Launcher struct {
	Kind    string `json:"kind"`
	Problem string `json:"problem,omitempty"`
	// Masters lists the Salt masters if the launcher is Salt. The responding node's preferred master comes first.
	Masters []SaltMaster `json:"masters,omitempty"`
}

// SaltMaster is the status of the responding node's connection to a Salt master.
type SaltMaster struct {
	Name string `json:"name"`
	// Version is the Salt version. It is empty until the master first responds.
	Version    string `json:"version"`
	Problem    string `json:"problem,omitempty"`
	Notes      string `json:"notes,omitempty"` // warnings, such as a missing permission
	Since      Time   `json:"since"`           // when the master last started or stopped working
	PingMillis int64  `json:"ping_ms"`
	Minions    int    `json:"minions"` // number of accepted minion keys
	// Silent reports whether the leader gets no response from any minion through this master.
	Silent bool `json:"silent,omitempty"`
	// Waiting counts the calls to the master that are queued because of its limits, and InFlight counts those in
	// progress. Launches count as calls. These are the leader's calls or, if the leader reports no counts, the
	// responding node's own.
	Waiting  int `json:"waiting"`
	InFlight int `json:"in_flight"`
}

// ConfigInfo describes the active configuration, and the problems in the responding node's files.
type ConfigInfo struct {
	Revision uint64 `json:"revision"` // 0 if no configuration is active yet
	Since    Time   `json:"since"`
	Actor    string `json:"actor"`
	// Digest is the digest of the files that the active configuration came from.
	Digest string `json:"digest"`
	// Source is "pushed" if a user uploaded the configuration, and otherwise empty. The nodes' files don't apply while
	// a pushed configuration is active.
	Source string `json:"source,omitempty"`
	// Valid reports whether the node's files have no errors. Only such files can become active.
	Valid    bool               `json:"valid"`
	Problems []model.Diagnostic `json:"problems"`
}

// JobsInfo counts the active jobs.
type JobsInfo struct {
	Total  int `json:"total"`
	Paused int `json:"paused"`
}

// RunsInfo summarizes the runs of all jobs.
type RunsInfo struct {
	Unfinished int  `json:"unfinished"`
	Last       *Run `json:"last"` // the newest run of any job, or null
	// DroppedEarly is the number of runs that were deleted early, to meet the size limits history_targets and
	// output_total. The settings history_age and history_runs would have kept them longer.
	DroppedEarly uint64 `json:"dropped_early"`
}

// FeedInfo describes the stored part of the change feed. The feed is the cluster's ordered stream of events, from which
// job logs are written.
type FeedInfo struct {
	First   uint64 `json:"first"`   // number of the oldest stored event
	Next    uint64 `json:"next"`    // number that the next event will get
	Dropped uint64 `json:"dropped"` // count of events deleted to meet the size limit feed_total
}

// Reader reports how far the cluster's events have been delivered to one destination, such as an Elasticsearch server.
type Reader struct {
	Name         string `json:"name"`   // "elasticsearch" or "opensearch"
	Next         uint64 `json:"next"`   // number of the first undelivered event
	Behind       uint64 `json:"behind"` // count of undelivered events
	Oldest       Time   `json:"oldest"` // time of the oldest undelivered event, or null if there is none
	LastProgress Time   `json:"moved"`  // when delivery last made progress
	// Refused is the number of events that the destination rejected permanently.
	Refused uint64 `json:"refused"`
	Refusal string `json:"refusal,omitempty"` // the reason for the last rejection
	// Dropped is the number of events that were deleted before they were delivered, because the stored events reached
	// the size limit feed_total.
	Dropped uint64 `json:"dropped"`
	// Problem explains why delivery is stuck, and Since is when that began. Problem is empty if delivery works.
	Problem string `json:"problem,omitempty"`
	Since   Time   `json:"problem_since"`
}

// Shadow describes the cluster's shadow mode, and is present only while that mode is on. In shadow mode, another
// scheduler still starts the jobs, and this cluster only records when they are due.
type Shadow struct {
	TakenOver []string `json:"taken_over"` // the groups whose jobs this cluster already starts itself
}

// Version holds the software version and the API version of a node.
type Version struct {
	Version string `json:"version"`
	API     string `json:"api"`
}
