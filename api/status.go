package api

import (
	"github.com/syscollective/saltpeter"
)

// Reader is a place that the events are brought to.
type Reader struct {
	Name    string `json:"name"`   // "elasticsearch", "opensearch"
	Next    uint64 `json:"next"`   // number of the first event that is not there yet
	Behind  uint64 `json:"behind"` // events that are not there yet
	Oldest  Time   `json:"oldest"` // of those; null where nothing is behind
	Moved   Time   `json:"moved"`  // when it came further last
	Refused uint64 `json:"refused"`
	Refusal string `json:"refusal,omitempty"` // why the last one was refused
	Dropped uint64 `json:"dropped"`           // events that feed_total made go before they were brought
	Problem string `json:"problem,omitempty"` // why nothing moves
	Since   Time   `json:"problem_since"`
}

// Status is how the node that answers sees itself, its cluster and the replicated state.
type Status struct {
	Node     NodeInfo    `json:"node"`
	Cluster  ClusterInfo `json:"cluster"`
	Version  string      `json:"version"`
	Time     Time        `json:"time"` // of the node's clock
	Index    uint64      `json:"index"`
	Stale    bool        `json:"stale"` // there was no leader to ask: this is what the node knows
	Auth     string      `json:"auth"`
	Banner   string      `json:"banner,omitempty"`
	Forming  string      `json:"forming,omitempty"` // why the node is no working member of a cluster
	Launcher Launcher    `json:"launcher"`
	Config   ConfigInfo  `json:"config"`
	Jobs     JobsInfo    `json:"jobs"`
	Runs     RunsInfo    `json:"runs"`
	Feed     FeedInfo    `json:"feed"`
	// Readers are the places that events are brought to, such as search servers.
	Readers []Reader `json:"readers"`
	// Channels are those on which people are told nothing for now; see Notifications for all.
	Channels []Channel `json:"channels,omitempty"`
	// NotTold are the channels that were not told of something within the last day.
	NotTold []Channel `json:"not_told,omitempty"`
	// Heartbeats are those that don't arrive.
	Heartbeats []Heartbeat `json:"heartbeats,omitempty"`
	// Maintenance lists the active maintenances, without the pauses of jobs.
	Maintenance []Window `json:"maintenance"`
	Faults      []string `json:"faults"`
	Shadow      *Shadow  `json:"shadow,omitempty"`
	// Retention warns of history that lowered limits or full disks delete, or are about to.
	Retention []string `json:"retention,omitempty"`
	// Certificate is that of the answering node's API; omitted without TLS.
	Certificate *Certificate `json:"certificate,omitempty"`
}

// Shadow says that another scheduler still starts the jobs, and this cluster only notes when they are due.
type Shadow struct {
	TakenOver []string `json:"taken_over"` // the groups whose jobs this cluster starts already
}

// NodeInfo is the node that answers.
type NodeInfo struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Role    string `json:"role"`
	Started Time   `json:"started"`
	Applied uint64 `json:"applied"`
	Commit  uint64 `json:"commit"`
}

// ClusterInfo is the cluster as that node sees it.
type ClusterInfo struct {
	ID      string   `json:"id"`
	Leader  string   `json:"leader"` // empty if none is known
	Term    uint64   `json:"term"`
	Members []Member `json:"members"`
}

// Launcher is what starts wrappers. On a node that is no working member nothing does.
type Launcher struct {
	Kind    string       `json:"kind"`
	Problem string       `json:"problem,omitempty"`
	Masters []SaltMaster `json:"masters,omitempty"` // of Salt, where that is the launcher; the answering node's preferred one first
}

// SaltMaster is a way to a Salt master as the answering node sees it.
type SaltMaster struct {
	Name       string `json:"name"`
	Version    string `json:"version"` // of Salt; empty before its first answer
	Problem    string `json:"problem,omitempty"`
	Notes      string `json:"notes,omitempty"`
	Since      Time   `json:"since"` // since when it works, or doesn't
	PingMillis int64  `json:"ping_ms"`
	Minions    int    `json:"minions"`          // accepted keys
	Silent     bool   `json:"silent,omitempty"` // no minion answers through it, as the leader finds
	Waiting    int    `json:"waiting"`          // calls of the leader that wait for the master's limits: launches are among them
	InFlight   int    `json:"in_flight"`        // of the leader; both are the answering node's own where the leader doesn't tell
}

// ConfigInfo is the active configuration, with what is wrong in the answering node's files.
type ConfigInfo struct {
	Revision uint64              `json:"revision"` // 0 = none yet
	Since    Time                `json:"since"`
	Actor    string              `json:"actor"`
	Digest   string              `json:"digest"`           // of the files that it was made from
	Source   string              `json:"source,omitempty"` // "pushed" if a person brought it: then the nodes' files wait
	Valid    bool                `json:"valid"`            // no error in the files: they are or will be active
	Problems []saltpeter.Problem `json:"problems"`
}

// JobsInfo counts jobs.
type JobsInfo struct {
	Total  int `json:"total"`
	Paused int `json:"paused"`
}

// RunsInfo counts runs.
type RunsInfo struct {
	Unfinished int  `json:"unfinished"`
	Last       *Run `json:"last"` // newest of all
	// DroppedEarly counts the runs that history_targets or output_total made go before history_age and history_runs would.
	DroppedEarly uint64 `json:"dropped_early"`
}

// FeedInfo is the change feed: what log files are written from.
type FeedInfo struct {
	First   uint64 `json:"first"`   // number of the oldest event that is kept
	Next    uint64 `json:"next"`    // that the next event will have
	Dropped uint64 `json:"dropped"` // events that feed_total has made go
}

// Version is the version of a node.
type Version struct {
	Version string `json:"version"`
	API     string `json:"api"`
}

// SourceOf says what made a revision active, empty for the files of a node.
func SourceOf(r *saltpeter.Revision) string {
	if r.Pushed {
		return SourcePushed
	}
	return ""
}

// The sources of a configuration: the files of a node, or a person who pushed it.
const (
	SourceFiles  = "files"
	SourcePushed = "pushed"
)
