package api

import "strings"

// ExecRequest is what a user asked for when starting a one-off command. See [ExecBody].
type ExecRequest struct {
	Command    string   `json:"command"` // complete, unlike [Run.Command]
	Targets    []string `json:"targets"`
	TargetType string   `json:"target_type"`
	// User and Cwd are omitted if the request did not set them, so that the defaults on the machine apply.
	User string `json:"user,omitempty"`
	Cwd  string `json:"cwd,omitempty"`
	// EnvNames names the environment variables that were set. Their values are left out, because they may be passwords
	// and any viewer can read a run.
	EnvNames []string `json:"env_names,omitempty"`
	Timeout  float64  `json:"timeout"` // in seconds
	// AtOnce is the number of machines that run the command at the same time. It is omitted if all do.
	AtOnce int `json:"at_once,omitempty"`
}

// TargetsText returns the targets as one comma-separated string, as a user would type them. It puts the target type in
// front, unless the type is "glob" or "list".
func (e *ExecRequest) TargetsText() string {
	text := strings.Join(e.Targets, ",")
	if e.TargetType == "glob" || e.TargetType == "list" {
		return text
	}
	return e.TargetType + " " + text
}
