package api

import (
	"encoding/json"
	"strings"

	"github.com/syscollective/saltpeter"
)

// Job is an active job. Durations are seconds.
type Job struct {
	Name     string   `json:"name"`
	Group    string   `json:"group"`
	Schedule Schedule `json:"schedule"`
	Next     Time     `json:"next"`  // start that will happen: after pauses and maintenance; null where none is known
	Never    bool     `json:"never"` // it is not due any more
	Paused   *Window  `json:"paused"`

	Command         string                      `json:"command"`
	User            string                      `json:"user"`
	Cwd             string                      `json:"cwd"`
	Env             map[string]string           `json:"env,omitempty"`
	Targets         []string                    `json:"targets"`
	TargetType      string                      `json:"target_type"`
	NumberOfTargets int                         `json:"number_of_targets"`       // 0 = all
	Batch           string                      `json:"batch_size"`              // "10", "25%" or empty
	Unreachable     string                      `json:"unreachable,omitempty"`   // machines that are don't count: "ignore", or at most this share, such as "2%"
	Success         string                      `json:"success,omitempty"`       // the share of machines that must be ok; all if there is none
	After           string                      `json:"after,omitempty"`         // the job whose success starts this one
	AfterAll        []string                    `json:"after_all,omitempty"`     // several such jobs: it starts once each has succeeded since it started last
	AfterFailure    string                      `json:"after_failure,omitempty"` // the job whose failure starts this one
	Parameters      map[string]string           `json:"parameters,omitempty"`    // variables that a manual start may set, with patterns for their values
	Secrets         map[string]saltpeter.Secret `json:"secrets,omitempty"`       // variables, and where the machines find their values
	Limits          saltpeter.Limits            `json:"limits,omitempty"`        // bytes, seconds and numbers; cpus are thousandths, -1 is unlimited
	Uses            []string                    `json:"uses,omitempty"`          // resources
	StartWithin     float64                     `json:"start_within,omitempty"`
	Retry           *JobRetry                   `json:"retry,omitempty"` // how often it is tried again where it failed; null: never
	Timeout         float64                     `json:"timeout"`         // 0 = none
	SoftTimeout     float64                     `json:"soft_timeout"`
	KillGrace       float64                     `json:"kill_grace"`
	MisfireGrace    float64                     `json:"misfire_grace"`
	AllowOverlap    bool                        `json:"allow_overlap"`
	Overlap         string                      `json:"overlap,omitempty"`             // "machine": only the machines are left out on which its last run goes on; "wait", "replace": the start waits
	Splay           float64                     `json:"splay,omitempty"`               // over which the machines' starts are spread
	StopAfter       string                      `json:"stop_after_failures,omitempty"` // so many failures, or such a share, keep further batches from starting
	OutputLimit     int64                       `json:"output_limit"`                  // bytes for each machine
	UseWrapper      bool                        `json:"use_wrapper"`
	Start           string                      `json:"start"`
	Notify          []string                    `json:"notify,omitempty"`       // channels that are told of it
	NotifyAfter     int                         `json:"notify_after,omitempty"` // from which failure in a row on; the first if there is none
	FinishWithin    float64                     `json:"finish_within,omitempty"`
	HeartbeatURL    string                      `json:"heartbeat_url,omitempty"`

	// AfterMissing names the jobs of AfterAll that must still succeed before it starts.
	AfterMissing []string `json:"after_missing,omitempty"`

	Active  int  `json:"active"` // runs that count for overlap
	LastRun *Run `json:"last_run"`
	LastEnd *Run `json:"last_end"` // the run that says how the job is doing: while it fails, the newest that did; or the last one, if it was killed or had no machine to run on
	// FailsOn names the machines on which it has failed and not succeeded since, the first 200.
	FailsOn  []string `json:"fails_on,omitempty"`
	Skipped  uint64   `json:"skipped"`
	Digest   string   `json:"digest"`
	Revision uint64   `json:"revision"`
	// Of a single job alone: where it stands in the answering node's files, "file.yaml:12", if they have it as it is active; and how
	// it is written there.
	Source  string          `json:"source,omitempty"`
	Written json.RawMessage `json:"written,omitempty"`
}

// NextStarts says when a job is due next.
type NextStarts struct {
	Never bool     `json:"never"` // it is not due any more
	Next  []Time   `json:"next"`
	Off   []DayOff `json:"off,omitempty"`
}

// DayOff is a day that a schedule has, and on which the job is not due.
type DayOff struct {
	Day string `json:"day"` // in the job's zone
	For string `json:"for"` // the name of a calendar, the day itself, or such as "every 2 weeks from 2026-01-10"
}

// JobRetry says how a job is tried again where it failed.
type JobRetry struct {
	Times int     `json:"times"`
	Delay float64 `json:"delay"` // seconds after the end of the run that failed
	Lost  bool    `json:"lost"`  // also where the command may still run
}

// Skip is a series of ticks in a row that had no run for one reason.
type Skip struct {
	Reason string `json:"reason"`
	First  Time   `json:"first"`
	Last   Time   `json:"last"`
	Count  uint64 `json:"count"`
	Detail string `json:"detail,omitempty"`
}

// HasText reports whether a name has a text in it, or fits it as a pattern.
func HasText(name, text string) bool {
	return strings.Contains(name, text) || saltpeter.IsPattern(text) && saltpeter.MatchPattern(text, name)
}

// Schedule says when a job is due.
type Schedule struct {
	Expr     string `json:"expr"` // sec min hour dom mon dow year
	Written  string `json:"written,omitempty"`
	Timezone string `json:"timezone"`
	DayMatch string `json:"day_match"` // "and", "or"
	Words    string `json:"words"`

	Every  string   `json:"every,omitempty"`  // only each nth day, week or month of these, such as "2 weeks from 2026-01-10"
	Except []string `json:"except,omitempty"` // names of calendars, and dates
}
