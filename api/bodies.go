package api

import (
	"bytes"
	"encoding/json"
	"errors"
)

// These types are the bodies of API requests. The server decodes them, package client sends them, and
// /api/v1/openapi.json describes them. An omitted key counts as not set.
type (
	// StartBody is the request to start a manual run of a job.
	StartBody struct {
		Note string `json:"note,omitempty"`
		// Machines limits the run to these machines. Omit it to run on all of the job's machines. An empty list is
		// rejected.
		Machines []string `json:"machines,omitzero"`
		// Parent is the ID of the run to repeat. It is ignored if it names no run, or another job's run on whose
		// group the caller may not act.
		Parent string `json:"parent,omitempty"`
		// FailedOf is the ID of a run to repeat on the machines where it failed or was killed. It can't be combined
		// with Machines or Parent.
		FailedOf string `json:"failed_of,omitempty"`
		// Parameters sets environment variables for the command. The job defines which ones are allowed.
		Parameters map[string]string `json:"parameters,omitempty"`
		// At plans the start for a later time. The response is then a [StartAccepted] instead of a [Run].
		At *Time `json:"at,omitempty"`
	}

	// ExecBody is the request to run a one-off command that belongs to no job, as spctl exec does.
	ExecBody struct {
		Command string   `json:"command"`
		Targets []string `json:"targets"`
		// TargetType is the Salt target type of Targets. The default is "glob".
		TargetType string            `json:"target_type,omitempty"`
		User       string            `json:"user,omitempty"`
		Cwd        string            `json:"cwd,omitempty"`
		Env        map[string]string `json:"env,omitempty"`
		Timeout    Duration          `json:"timeout,omitempty"` // default: one hour
		// AtOnce is the number of machines that run the command at the same time. Zero means all of them.
		AtOnce int    `json:"at_once,omitempty"`
		Note   string `json:"note,omitempty"`
	}

	// MachinesBody is the request to kill a run on the listed machines. If Machines is omitted, the run is killed on
	// all of them. An empty list is rejected.
	MachinesBody struct {
		Machines []string `json:"machines,omitzero"`
	}

	// DoctorBody is the request to check whether the node can reach machines through Salt. The response is a
	// [Diagnosis].
	DoctorBody struct {
		Machines []string `json:"machines,omitempty"`
		// All checks every machine and reports only problems. It can't be combined with Machines.
		All bool `json:"all,omitempty"`
		// After continues a diagnosis of all machines. Pass [Diagnosis.Next] from the previous response.
		After string `json:"after,omitempty"`
	}

	// PauseBody is the request to pause a job. If the body has neither a duration ("for") nor an end time ("until"),
	// the job stays paused until a user resumes it.
	PauseBody struct {
		Reason string   `json:"reason,omitempty"`
		For    Duration `json:"for,omitempty"`
		Until  Time     `json:"until,omitempty"`
	}

	// MaintenanceBody is the request to set a maintenance window. It must have exactly one of the keys "for", "until"
	// and "forever". If the key "from" is omitted, the window starts immediately.
	MaintenanceBody struct {
		PauseBody
		From    Time `json:"from,omitempty"`
		Forever bool `json:"forever,omitempty"`
	}

	// ExplainBody is the request to explain a schedule expression and list its next scheduled times.
	ExplainBody struct {
		Expr string `json:"expr"`
		// Timezone is an IANA time zone name. The default is UTC.
		Timezone string `json:"timezone,omitempty"`
		// DayMatch specifies how the day of the month and the day of the week combine: "and" or "or".
		DayMatch string `json:"day_match,omitempty"`
		// After is the time after which scheduled times are listed. The default is now.
		After Time `json:"after,omitempty"`
		// N is the number of scheduled times to list, from 1 to 1000. The default is 10.
		N int `json:"n,omitempty"`
	}

	// TargetsBody is the request to list the machines that a target expression matches. TargetType defaults to "glob".
	TargetsBody struct {
		TargetType string   `json:"target_type,omitempty"`
		Targets    []string `json:"targets"`
	}

	// TokenBody is the request to create an API token.
	TokenBody struct {
		Name string `json:"name"`
		// Role is "viewer", "operator" or "admin". A value such as "operator:db,web" limits an operator to the jobs of
		// those groups.
		Role string `json:"role"`
		// Expires is the token's lifetime. If it is omitted, the token never expires.
		Expires Duration `json:"expires,omitempty"`
	}

	// KnownBody is the request to acknowledge a job's failure as a known problem, with an optional remark.
	KnownBody struct {
		Remark string `json:"remark,omitempty"`
		// For is how long the mark lasts at most. Without it, the mark lasts until the problems end.
		For Duration `json:"for,omitempty"`
	}

	// PushBody is the request to upload configuration files and activate them. The uploaded files take precedence over
	// the files on the nodes' disks.
	PushBody struct {
		Files ConfigFiles `json:"files"`
		// From is the configuration revision that the files are based on. Only a dry run may omit it.
		From   *uint64 `json:"from,omitempty"`
		DryRun bool    `json:"dry_run,omitempty"`
		// ShowCommands adds the changed commands to the answer's details.
		ShowCommands bool `json:"show_commands,omitempty"`
	}

	// BackBody is the request to stop using a configuration that a user uploaded (pushed), and to go back to the files
	// on the nodes' disks.
	BackBody struct {
		// From is the pushed revision to replace. If a different revision is active, nothing changes.
		From   uint64 `json:"from,omitempty"`
		DryRun bool   `json:"dry_run,omitempty"`
	}

	// ForceBody is the request body of operations that have a safety check. Force overrides the check.
	ForceBody struct {
		Force bool `json:"force,omitempty"`
	}

	// ToBody is the request to transfer leadership to another node. If To is empty, the most up-to-date member is
	// chosen.
	ToBody struct {
		To string `json:"to,omitempty"`
	}
)

// ConfigFiles is a list of configuration files in a request body. Decoding it rejects unknown JSON keys. Otherwise a
// typo in a key could silently leave a file's content empty.
type ConfigFiles []ConfigFile

// UnmarshalJSON decodes a list of files and rejects any key that [ConfigFile] does not have.
func (f *ConfigFiles) UnmarshalJSON(b []byte) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	// The conversion to a plain slice keeps Decode from calling this method again.
	if dec.Decode((*[]ConfigFile)(f)) != nil {
		return errors.New("want a list of files, each with name and text (or data, in base64)")
	}
	return nil
}
